//! Says what to write in place of a name or an operator that a condition cannot have.

use crate::syntax::condition::check::types::TermType;
use crate::syntax::condition::field::{MAPS, NAMED};
use crate::syntax::condition::tree::BinaryOperator;
use crate::syntax::misspelling::nearest;

pub(super) const PATH_SEGMENTS: &str = "http.path_segments";
pub(super) const NETWORK_TEST: &str = "cidr('10.0.0.0/8').containsIP(net.src.ip)";

/// Each function, with an example of its use.
const FUNCTIONS: [(&str, &str); 13] = [
    ("startsWith", "http.path.startsWith('/api/')"),
    ("endsWith", "http.path.endsWith('.json')"),
    ("contains", "http.path.contains('admin')"),
    ("matches", "http.path.matches('^/v[0-9]+/'), with the pattern in quotes"),
    ("size", "size(http.path_segments)"),
    ("has", "has(kong.ctx.shared.flag)"),
    ("all", "http.path_segments.all(s, s != 'admin')"),
    ("exists", "http.path_segments.exists(s, s == 'admin')"),
    ("map", "http.path_segments.map(s, size(s))"),
    ("filter", "http.path_segments.filter(s, s != 'v1')"),
    ("cidr", NETWORK_TEST),
    ("containsIP", NETWORK_TEST),
    ("default", "default(CONDITION, true) or default(CONDITION, false), around the whole condition"),
];

pub(super) fn unknown_field(name: &str) -> String {
    let root = name.split('.').next().unwrap_or_default();
    if root == "principal" {
        return format!("tidegate does not support {name}, because it has no principals: use the fields of consumer");
    }
    if name.starts_with("plugins.") {
        return format!("tidegate does not support {name}: test consumer.id != null, or a tag of the route");
    }
    if MAPS.iter().any(|(map, _)| *map == name) {
        return format!("{name} needs a fixed key: write {name}.my_key or {name}['my-key']");
    }

    let key = name.rsplit('.').next().unwrap_or_default();
    if matches!(key, "path" | "method" | "host") && name.matches('.').count() <= 1 {
        return format!("unknown field {name}: did you mean http.{key}?");
    }

    // The key of a map is no part of a misspelling.
    let mut known = Vec::from_iter(NAMED.iter().map(|(name, _)| *name).chain([PATH_SEGMENTS]).map(str::to_owned));
    let key = if name.matches('.').count() > 1 { key } else { "NAME" };
    known.extend(MAPS.iter().map(|(map, _)| format!("{map}.{key}")));
    if let Some(meant) = nearest(name, known.iter().map(String::as_str)) {
        return format!("unknown field {name}: did you mean {meant}?");
    }
    known.retain(|known| known.split('.').next() == Some(root));
    if known.is_empty() {
        return format!(
            "unknown field {name}: put a text into quotes; fields begin with http, net, route, service, consumer, \
             consumer_group, credential or kong.ctx.shared"
        );
    }
    format!("unknown field {name}: use one of {}", known.join(", "))
}

/// For a function that does not exist, or that has other arguments.
pub(super) fn invalid_call(name: &str) -> String {
    if let Some((_, example)) = FUNCTIONS.iter().find(|(known, _)| *known == name) {
        return format!("wrong use of {name}: write {example}");
    }
    if let Some(operator) = name.strip_prefix('_').and_then(|name| name.strip_suffix('_')) {
        return format!(
            "tidegate does not support the operator {operator}: numbers have + and -, and texts need quotes"
        );
    }
    let names = FUNCTIONS.map(|(name, _)| name);
    match nearest(name, names) {
        Some(meant) => format!("unknown function {name}: did you mean {meant}?"),
        None => format!("unknown function {name}: use one of {}", names.join(", ")),
    }
}

pub(super) fn misfit(operator: BinaryOperator, left: &TermType, right: &TermType) -> String {
    let fix = match (operator, left, right) {
        (BinaryOperator::In, _, TermType::Text) => {
            &format!("write a list as ['a', 'b'], search a text with contains, and test a network with {NETWORK_TEST}")
        }
        (BinaryOperator::Index, ..) => "only a list has elements, as in http.path_segments[0]",
        (_, TermType::List(_), _) => "test an element of a list as in 'vip' in consumer.tags",
        _ => "write a text with quotes, and a number or a boolean without; headers and arguments are texts",
    };
    format!("cannot apply `{}` to {left} and {right}: {fix}", operator.name())
}
