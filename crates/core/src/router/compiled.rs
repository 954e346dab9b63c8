//! Compiles a route's rule into the form that routers share, so that a router can be rebuilt without compiling
//! unchanged rules.

use std::ops::Range;
use std::sync::Arc;

use smallvec::SmallVec;
use tidegate_entity::syntax::bounded_regex::SearchBudget;
use uuid::Uuid;

use crate::router::condition::Condition;
use crate::router::header::HeaderCondition;
use crate::router::host::HostPattern;
use crate::router::host::NamePattern;
use crate::router::path_regex::PathRegex;
use crate::router::priority::PathFactor;
use crate::router::priority::Priority;
use crate::router::priority::PriorityFactors;
use crate::router::rule::PathHit;
use crate::router::rule::RouteMatch;
use crate::router::rule::RouteRule;
use crate::router::rule::RouteRuleError;
use crate::router::traditional::rule::TraditionalRule;

/// Namespace of the ids that Kong derives for the matchers of a route with several path groups.
const SPLIT_ID_NAMESPACE: Uuid = Uuid::from_u128(0x7f145bf9_0dce_4f91_98eb_debbce4b9f6b);

/// A compiled rule; any number of routers can contain it.
///
/// Lists are boxed slices, which have no unused capacity: a vector that grows by insertion allocates at least four
/// elements, and most lists have one.
#[derive(Debug)]
pub struct CompiledRule {
    pub(crate) methods: MethodSet,
    pub(crate) hosts: Box<[HostPattern]>,
    pub(crate) paths: Box<[PathPattern]>,
    pub(crate) headers: Box<[HeaderCondition]>,
    pub(crate) snis: Box<[NamePattern]>,
    /// The path groups, which are matched and ranked separately: one, or more if the paths differ in kind or length.
    pub(crate) groups: SmallVec<[PathGroup; 1]>,
    /// A condition that the other fields do not express.
    pub(crate) condition: Option<Box<Condition>>,
    /// Whether the rule is an expression. Then `condition` is the whole condition; the other fields are keys for the
    /// index, and the first ones of `paths` are the regular expressions of the expression.
    pub(crate) is_expression: bool,
    /// The rule for the flavor `traditional`. If it is set, all other fields are empty.
    pub(crate) traditional: Option<Arc<TraditionalRule>>,
}

/// Compiles a rule. Fails if all its fields are empty, or if a regex or header name is invalid.
pub fn compile(rule: &RouteRule) -> Result<CompiledRule, RouteRuleError> {
    try_compile(rule).map_err(|reason| RouteRuleError { id: rule.id, reason })
}

/// As [`compile`], for the flavor `traditional`.
pub(crate) fn compile_traditional(rule: &RouteRule, created_s: i64) -> Result<CompiledRule, RouteRuleError> {
    let compiled =
        TraditionalRule::compile(rule, created_s).map_err(|reason| RouteRuleError { id: rule.id, reason })?;
    Ok(CompiledRule {
        methods: MethodSet::parse(&[]),
        hosts: Box::default(),
        paths: Box::default(),
        headers: Box::default(),
        snis: Box::default(),
        groups: SmallVec::new(),
        condition: None,
        is_expression: false,
        traditional: Some(Arc::new(compiled)),
    })
}

/// A path of a route.
#[derive(Debug)]
pub(crate) enum PathPattern {
    Prefix(Box<[u8]>),
    Regex {
        regex: PathRegex,
        /// The literal with which every match begins; may be empty.
        literal: Box<[u8]>,
    },
}

/// The capture groups of a route's regex in the path of one request.
pub struct PathCaptures<'a> {
    regex: &'a PathRegex,
    path: &'a [u8],
    groups: SmallVec<[Option<Range<usize>>; 4]>,
}

impl<'a> PathCaptures<'a> {
    /// Returns the text of the group with this name; `None` if there is no such group, or it took no part in the match.
    pub fn by_name(&self, name: &str) -> Option<&'a [u8]> {
        self.by_number(self.regex.group_names().position(|other| other == Some(name))?)
    }

    /// Returns the text of the group with this number; the first group has the number 1, and 0 is the whole match.
    pub fn by_number(&self, number: usize) -> Option<&'a [u8]> {
        self.path.get(self.groups.get(number)?.clone()?)
    }

    /// Returns the names of all groups, in order; `None` for a group without a name.
    pub fn names(&self) -> impl Iterator<Item = Option<&'a str>> {
        self.regex.group_names().skip(1)
    }
}

/// The paths of a rule that have the same priority.
#[derive(Debug)]
pub(crate) struct PathGroup {
    /// The route's id, or an id derived from it if the rule has several groups. Decides between matchers of equal
    /// priority.
    pub id: Uuid,
    pub priority: Priority,
    /// Positions in `CompiledRule::paths`, in the rule's order; empty if the rule has no paths.
    pub paths: SmallVec<[usize; 1]>,
    /// Whether the paths are regexes.
    pub regex: bool,
}

/// The bit that stands for all methods which HTTP does not define.
const OTHER_METHOD: u16 = 1 << 15;

/// The methods that a rule accepts: one bit per method of HTTP; all bits if the rule names none.
#[derive(Debug)]
pub(crate) struct MethodSet {
    bits: u16,
    /// Accepted methods that HTTP does not define.
    others: Box<[Box<str>]>,
}

impl CompiledRule {
    /// Returns the capture groups of the regex in `path`, for which `found` was returned. `None` if the route's path is
    /// not a regex or has no groups.
    pub fn captures<'a>(&'a self, found: &RouteMatch, path: &'a [u8]) -> Option<PathCaptures<'a>> {
        if let Some(rule) = &self.traditional {
            let regex = rule.regex(found.path?).filter(|regex| regex.group_names().nth(1).is_some())?;
            let mut groups: SmallVec<[Option<Range<usize>>; 4]> = regex.groups(path)?;
            // In this flavor, group 0 includes the rest of the path.
            *groups.first_mut()? = Some(0..path.len());
            return Some(PathCaptures { regex, path, groups });
        }
        match self.paths.get(found.path?)? {
            PathPattern::Regex { regex, .. } if regex.group_names().nth(1).is_some() => {
                Some(PathCaptures { regex, path, groups: regex.groups(path)? })
            }
            _ => None,
        }
    }

    /// Whether `snis` accept the server name. They are not compared if the connection has no TLS (`None`).
    pub(crate) fn snis_match(&self, sni: Option<&str>) -> bool {
        self.snis.is_empty() || sni.is_none_or(|sni| self.snis.iter().any(|name| name.matches(sni)))
    }

    /// Returns the first path of the group that matches.
    pub(crate) fn first_path(&self, group: &PathGroup, path: &[u8], budget: &SearchBudget) -> Option<PathHit> {
        if group.paths.is_empty() {
            return Some(PathHit { path: None, len: 0 });
        }
        group.paths.iter().find_map(|&at| {
            let len = self.paths[at].matched_len(path, budget)?;
            Some(PathHit { path: Some(at), len })
        })
    }
}

impl PathPattern {
    /// Returns the number of bytes that match. As in Kong, a regex may match after the start of the path (`/a|/b`), and
    /// as many bytes are still stripped from the start.
    fn matched_len(&self, path: &[u8], budget: &SearchBudget) -> Option<usize> {
        match self {
            PathPattern::Prefix(prefix) => path.starts_with(prefix).then_some(prefix.len()),
            PathPattern::Regex { regex, .. } => regex.matched_len(path, budget),
        }
    }

    /// Returns the literal with which every matching request path begins.
    pub(crate) fn literal_prefix(&self) -> &[u8] {
        match self {
            PathPattern::Prefix(prefix) => prefix,
            PathPattern::Regex { literal, .. } => literal,
        }
    }
}

impl MethodSet {
    pub(crate) fn parse(methods: &[String]) -> MethodSet {
        if methods.is_empty() {
            return MethodSet { bits: u16::MAX, others: Box::default() };
        }
        let bits = methods.iter().fold(0, |bits, method| bits | MethodSet::bit(method));
        let others = methods.iter().filter(|method| MethodSet::bit(method) == OTHER_METHOD);
        MethodSet { bits, others: others.map(|method| method.as_str().into()).collect() }
    }

    /// Returns the bit of a method; [`OTHER_METHOD`] for methods that HTTP does not define.
    #[inline]
    pub(crate) fn bit(method: &str) -> u16 {
        const KNOWN: [&str; 9] = ["GET", "POST", "PUT", "DELETE", "PATCH", "HEAD", "OPTIONS", "CONNECT", "TRACE"];
        KNOWN.iter().position(|known| *known == method).map_or(OTHER_METHOD, |at| 1 << at)
    }

    /// Returns the bits of all accepted methods. For [`OTHER_METHOD`], `contain` has to compare the method's name.
    pub(crate) fn bits(&self) -> u16 {
        self.bits
    }

    /// Whether the rule names methods that HTTP does not define.
    pub(crate) fn has_others(&self) -> bool {
        !self.others.is_empty()
    }

    /// Whether the rule accepts `method`, whose bit is `bit`.
    pub(crate) fn contain(&self, bit: u16, method: &str) -> bool {
        self.bits & bit != 0
            && (bit != OTHER_METHOD || self.others.is_empty() || self.others.iter().any(|other| **other == *method))
    }
}

fn try_compile(rule: &RouteRule) -> Result<CompiledRule, String> {
    let fields = [rule.methods.len(), rule.hosts.len(), rule.paths.len(), rule.headers.len(), rule.snis.len()]
        .into_iter()
        .map(|values| u8::from(values > 0))
        .sum();
    if fields == 0 {
        return Err("no match fields: set methods, hosts, paths, headers or snis".to_owned());
    }
    let hosts: Box<[HostPattern]> = rule.hosts.iter().map(|host| HostPattern::parse(host)).collect();
    let plain_hosts = !hosts.is_empty() && hosts.iter().all(|host| matches!(host.name, NamePattern::Plain(_)));
    let factors = PriorityFactors { fields, plain_hosts, headers: rule.headers.len(), path: PathFactor::Absent };
    let paths = rule.paths.iter().map(|path| parse_path(path)).collect::<Result<Box<[_]>, _>>()?;
    let groups = group_paths(rule, &paths, factors);
    Ok(CompiledRule {
        methods: MethodSet::parse(&rule.methods),
        hosts,
        paths,
        headers: rule
            .headers
            .iter()
            .map(|(name, values)| HeaderCondition::parse(name, values))
            .collect::<Result<_, _>>()?,
        snis: rule.snis.iter().map(|sni| NamePattern::parse_sni(sni)).collect(),
        groups,
        condition: None,
        is_expression: false,
        traditional: None,
    })
}

fn parse_path(path: &str) -> Result<PathPattern, String> {
    let Some(pattern) = path.strip_prefix('~') else {
        return Ok(PathPattern::Prefix(path.as_bytes().into()));
    };
    let regex = PathRegex::new(pattern).map_err(|error| format!("{path}: {}", error.into_reason()))?;
    Ok(PathPattern::Regex { literal: regex.literal(), regex })
}

/// Groups the paths of a rule: all regexes in one group, and prefixes by length. The groups are in the order of first
/// appearance, because Kong derives their ids from their numbers.
fn group_paths(rule: &RouteRule, paths: &[PathPattern], factors: PriorityFactors) -> SmallVec<[PathGroup; 1]> {
    let mut groups = SmallVec::<[PathGroup; 1]>::new();
    for (at, path) in paths.iter().enumerate() {
        let factor = match path {
            PathPattern::Prefix(prefix) => PathFactor::Prefix(prefix.len()),
            PathPattern::Regex { .. } => PathFactor::Regex(rule.regex_priority),
        };
        let same_kind = |group: &&mut PathGroup| {
            let first = group.paths.first().map(|&at| &paths[at]);
            match (first, path) {
                (Some(PathPattern::Prefix(first)), PathPattern::Prefix(prefix)) => first.len() == prefix.len(),
                (Some(PathPattern::Regex { .. }), PathPattern::Regex { .. }) => true,
                _ => false,
            }
        };
        match groups.iter_mut().find(same_kind) {
            Some(group) => group.paths.push(at),
            None => groups.push(PathGroup {
                id: rule.id,
                priority: Priority::of(PriorityFactors { path: factor, ..factors }),
                paths: SmallVec::from_elem(at, 1),
                regex: matches!(path, PathPattern::Regex { .. }),
            }),
        }
    }
    if groups.is_empty() {
        groups.push(PathGroup { id: rule.id, priority: Priority::of(factors), paths: SmallVec::new(), regex: false });
    }
    if groups.len() > 1 {
        for (at, group) in groups.iter_mut().enumerate() {
            group.id = Uuid::new_v5(&SPLIT_ID_NAMESPACE, format!("{}#{}", rule.id, at + 1).as_bytes());
        }
    }
    groups
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn rule(paths: &[&str]) -> RouteRule {
        let paths = paths.iter().map(|path| (*path).to_owned()).collect();
        RouteRule { id: Uuid::from_u128(7), paths, ..RouteRule::default() }
    }

    #[test]
    fn paths_are_grouped_by_kind_and_length() {
        for (paths, expected) in [
            (&[][..], &[&[][..]][..]),
            (&["/a", "/b"], &[&[0, 1]]),
            (&["/a", "~/x", "/bb", "/c", "~/yy", "/dd"], &[&[0, 3], &[1, 4], &[2, 5]]),
        ] {
            let rule = RouteRule { methods: vec!["GET".to_owned()], ..rule(paths) };
            let groups = compile(&rule).unwrap().groups;
            let positions: Vec<&[usize]> = groups.iter().map(|group| &group.paths[..]).collect();
            assert_eq!(positions, expected, "{paths:?}");
        }
    }

    #[test]
    fn only_rules_with_several_groups_get_derived_ids() {
        assert_eq!(compile(&rule(&["/a", "/b"])).unwrap().groups[0].id, Uuid::from_u128(7));
        let groups = compile(&rule(&["/a", "/bb"])).unwrap().groups;
        let second = Uuid::new_v5(&SPLIT_ID_NAMESPACE, b"00000000-0000-0000-0000-000000000007#2");
        assert_eq!(groups[1].id, second);
        assert_ne!(groups[0].id, second);
    }

    #[test]
    fn compile_errors_have_a_reason() {
        for (paths, reason) in [
            (&[][..], "no match fields: set methods, hosts, paths, headers or snis"),
            (&["~/a("], "~/a(: unclosed group"),
        ] {
            assert_eq!(compile(&rule(paths)).unwrap_err().reason, reason);
        }
    }
}
