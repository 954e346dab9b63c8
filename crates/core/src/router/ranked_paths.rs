//! Where the paths of a rule can match and with which priority, to compare two rules without a request.

use tidegate_entity::syntax::bounded_regex::template::RegexTemplate;

use crate::router::host::{HostPattern, NamePattern};
use crate::router::literal::leading_literal;
use crate::router::priority::{PathFactor, Priority, PriorityFactors};
use crate::router::rule::RouteRule;

/// One path of a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RankedPath {
    /// The text with which every matching request path begins; may be empty.
    pub literal: Vec<u8>,
    /// Of two paths that match a request, the one with the greater rank wins. With equal ranks, either can win.
    pub rank: u64,
}

/// Returns the paths of a rule in their order, or one with an empty literal if it has none. Compiles no regex.
pub fn of_rule(rule: &RouteRule) -> Vec<RankedPath> {
    let lengths = [rule.methods.len(), rule.hosts.len(), rule.paths.len(), rule.headers.len(), rule.snis.len()];
    let fields: u8 = lengths.into_iter().map(|values| u8::from(values > 0)).sum();
    let is_plain = |host: &String| matches!(HostPattern::parse(host).name, NamePattern::Plain(_));
    let plain_hosts = !rule.hosts.is_empty() && rule.hosts.iter().all(is_plain);
    let ranked = |literal: Vec<u8>, path: PathFactor| RankedPath {
        literal,
        rank: Priority::of(PriorityFactors { fields, plain_hosts, headers: rule.headers.len(), path }).sort_key(),
    };
    if rule.paths.is_empty() {
        return vec![ranked(Vec::new(), PathFactor::Absent)];
    }
    let of_path = |path: &String| match path.strip_prefix('~') {
        Some(pattern) => ranked(literal_of(pattern), PathFactor::Regex(rule.regex_priority)),
        None => ranked(path.as_bytes().to_vec(), PathFactor::Prefix(path.len())),
    };
    rule.paths.iter().map(of_path).collect()
}

fn literal_of(pattern: &str) -> Vec<u8> {
    match RegexTemplate::parse(pattern) {
        Some(template) => template.literal().to_vec(),
        None => leading_literal(&format!("^{pattern}")),
    }
}
