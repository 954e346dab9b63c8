//! Path templates such as `/pets/{id}`: the regex for the router, and how the requests of two templates relate.

use std::cmp::Reverse;
use std::collections::HashSet;

use tidegate_entity::syntax::path::{decode_unreserved, is_rejected};
use tidegate_entity::syntax::path_readings::request_path;

/// Stands for a parameter, which matches one or more characters of a segment. No request has it in its path.
const PARAMETER: char = '\0';
/// Maximum length of a group's name before a number makes it unique. PCRE allows 32 characters.
const GROUP_NAME_CHARS_MAX: usize = 28;

/// Greater for the more concrete segment.
pub(crate) type SegmentSpecificity = (bool, usize, Reverse<usize>);

pub(crate) struct PathTemplate {
    /// In the normalised form that the router compares, with `PARAMETER` for each parameter.
    segments: Vec<String>,
    /// The names of the parameters, as written.
    parameters: Vec<String>,
}

impl PathTemplate {
    /// Parses a template that begins with a slash. `warn` gets what the route cannot do as the template says.
    pub(crate) fn parse(text: &str, warn: &mut dyn FnMut(&str)) -> Result<Self, String> {
        let (path, parameters) = split_off_parameters(text, warn)?;
        if parameters.iter().any(|name| name.contains(['+', '*', '/'])) {
            warn("a parameter matches no slash: if its values have slashes, change its group in the regex to .+");
        }

        let segments = || path.split('/');
        if let Some(name) = segments().find_map(|segment| segment.strip_prefix(':').filter(|name| !name.is_empty())) {
            warn(&format!("':{name}' matches only this text: if it is a parameter, write it as {{{name}}}"));
        }
        if segments().any(|segment| segment.starts_with('*') || segment.ends_with('*')) {
            warn("'*' matches only a star: for any value, write {name}; for slashes too, change its group to .+");
        }

        let normal = request_path(path.as_bytes());
        let keeps_parameters = |normal: &&str| normal.matches(PARAMETER).count() == parameters.len();
        let usable = str::from_utf8(&normal).ok().filter(keeps_parameters).filter(|_| !is_rejected(path.as_bytes()));
        let normal =
            usable.ok_or("no request can have this path: remove '..', %00 and encodings that are not UTF-8")?;
        if normal.as_bytes() != decode_unreserved(path.as_bytes()) {
            warn("the service receives this path without its empty segments and dot segments");
        }
        Ok(Self { segments: normal.split('/').skip(1).map(str::to_owned).collect(), parameters })
    }

    /// Returns the entry for the `paths` of a route. Parameters are named groups, which plugins can read.
    pub(crate) fn route_path(&self) -> String {
        let mut groups = group_names(&self.parameters).into_iter();
        let mut regex = "~/".to_owned();
        for character in self.segments.join("/").chars() {
            match character {
                PARAMETER => regex += &format!("(?<{}>[^/]+)", groups.next().unwrap_or_default()),
                // A bare space causes a warning, because it usually was a `+`.
                ' ' => regex += "[ ]",
                _ if r"\.+*?()|[]{}^$".contains(character) => regex.extend(['\\', character]),
                _ if character.is_control() => regex += &format!(r"\x{{{:X}}}", u32::from(character)),
                _ => regex.push(character),
            }
        }
        regex + "$"
    }

    pub(crate) fn segments(&self) -> &[String] {
        &self.segments
    }

    pub(crate) fn parameters(&self) -> &[String] {
        &self.parameters
    }

    /// Returns a key that is greater for the template with the first more concrete segment. So it is greater than the
    /// key of each other template that covers this one.
    pub(crate) fn specificity(&self) -> Vec<SegmentSpecificity> {
        self.segments.iter().map(|segment| segment_specificity(segment)).collect()
    }

    /// Whether this template matches every path that `other` matches.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        self.holds_for_each_segment(other, segment_covers)
    }

    /// Whether some path matches both templates.
    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        self.holds_for_each_segment(other, segments_overlap)
    }

    fn holds_for_each_segment(&self, other: &Self, relation: fn(&str, &str) -> bool) -> bool {
        self.segments.len() == other.segments.len()
            && self.segments.iter().zip(&other.segments).all(|(own, other)| relation(own, other))
    }
}

pub(crate) fn is_literal(segment: &str) -> bool {
    !segment.contains(PARAMETER)
}

pub(crate) fn segment_specificity(segment: &str) -> SegmentSpecificity {
    let parameters = segment.matches(PARAMETER).count();
    (parameters == 0, segment.len(), Reverse(parameters))
}

/// Matches a segment of a request against one with parameters, and appends their values. As in the regex of a route,
/// earlier parameters take as much as they can.
pub(crate) fn push_values<'s>(pattern: &str, segment: &'s str, values: &mut Vec<&'s str>) -> Option<()> {
    let mut literals = pattern.split(PARAMETER);
    let mut rest = segment.strip_prefix(literals.next()?)?.strip_suffix(literals.next_back()?)?;
    let first = values.len();
    for literal in literals.rev() {
        let (last_character, _) = rest.char_indices().next_back()?;
        let start = rest[..last_character].rfind(literal)?;
        values.push(&rest[start + literal.len()..]);
        rest = &rest[..start];
    }
    values.push(Some(rest).filter(|value| !value.is_empty())?);
    values[first..].reverse();
    Some(())
}

/// Returns the path with `PARAMETER` for each parameter, and the names of the parameters.
fn split_off_parameters(text: &str, warn: &mut dyn FnMut(&str)) -> Result<(String, Vec<String>), String> {
    let unpaired = || "the braces of the path are not in pairs: write a parameter as {name}, and a brace as %7B or %7D";
    let mut path = String::new();
    let mut parameters = Vec::new();
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        let rest = characters.as_str();
        // `{?name}` is a query in the templates of RFC 6570.
        if matches!(character, '?' | '#') || (character == '{' && rest.starts_with(['?', '#'])) {
            warn("a route matches only the path, so the part from '?' or '#' on is ignored");
            break;
        }
        match character {
            '{' => {
                let (name, after) =
                    rest.split_once('}').filter(|(name, _)| !name.contains('{')).ok_or_else(unpaired)?;
                parameters.push(name.to_owned());
                path.push(PARAMETER);
                characters = after.chars();
            }
            '}' => return Err(unpaired().to_owned()),
            PARAMETER => path += "%00",
            '%' if rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() < 2 => path += "%25",
            _ => path.push(character),
        }
    }
    Ok((path, parameters))
}

/// Returns a valid and unique name of a group for each parameter. As in decK, `pet-id` becomes `pet_id`.
fn group_names(parameters: &[String]) -> Vec<String> {
    let mut taken = HashSet::new();
    let mut names = Vec::new();
    for (at, parameter) in parameters.iter().enumerate() {
        let start = if parameter.starts_with(|first: char| first.is_ascii_alphabetic()) { "" } else { "a" };
        let valid = parameter.chars().map(|character| if character.is_ascii_alphanumeric() { character } else { '_' });
        let mut name: String = start.chars().chain(valid).take(GROUP_NAME_CHARS_MAX).collect();
        while !taken.insert(name.clone()) {
            name += &format!("_{}", at + 1);
        }
        names.push(name);
    }
    names
}

/// Whether `pattern` matches `other`, whose own parameters only a parameter can match.
fn segment_covers(pattern: &str, other: &str) -> bool {
    let Some((prefix, after_prefix)) = pattern.split_once(PARAMETER) else { return pattern == other };
    let mut literals = after_prefix.split(PARAMETER);
    let suffix = literals.next_back().unwrap_or_default();
    let between = other.strip_prefix(prefix).and_then(|rest| rest.strip_suffix(suffix));

    // Each parameter takes one character, and then as few as possible. The last one takes the rest.
    let last_value = literals.fold(between, |rest, literal| {
        let mut characters = rest?.chars();
        characters.next()?;
        Some(characters.as_str().split_once(literal)?.1)
    });
    last_value.is_some_and(|value| !value.is_empty())
}

fn segments_overlap(one: &str, other: &str) -> bool {
    let (Some((one_prefix, one_suffix)), Some((other_prefix, other_suffix))) = (ends(one), ends(other)) else {
        return segment_covers(one, other) || segment_covers(other, one);
    };
    // The parameters of each segment can take the inner literals of the other one.
    (one_prefix.starts_with(other_prefix) || other_prefix.starts_with(one_prefix))
        && (one_suffix.ends_with(other_suffix) || other_suffix.ends_with(one_suffix))
}

/// Returns the text before the first parameter of a segment, and that after the last one.
fn ends(segment: &str) -> Option<(&str, &str)> {
    Some((segment.split_once(PARAMETER)?.0, segment.rsplit_once(PARAMETER)?.1))
}
