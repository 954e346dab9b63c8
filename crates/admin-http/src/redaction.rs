//! The targets of requests to the Admin API and the console, in the form in which logs get them: without secrets.

use tidegate_core::traffic::redaction::{REDACTED, admin_path};
use tidegate_entity::Kind;
use uuid::Uuid;

/// The query arguments whose values are logged. Not a list of the secret ones, because searches, URLs and headers can
/// contain a key, and a client can send one under any name.
const PUBLIC_ARGUMENTS: &[&str] = &[
    "by",
    "check_hash",
    "consumer",
    "custom_id",
    "dry_run",
    "flatten_errors",
    "format",
    "from",
    "ip",
    "method",
    "month",
    "name",
    "offset",
    "period",
    "plugin",
    "region",
    "route",
    "secrets",
    "service",
    "sort",
    "status",
    "tags",
    "to",
    "wait",
];

/// Maximum number of digits of a number that is logged under any name, such as a page size or a timeout.
const NUMBER_LEN_MAX: usize = 6;

/// Returns a request target or a URL without secrets. `exists`: see [`admin_path`].
pub(crate) fn target(target: &str, exists: impl Fn(Kind, Uuid) -> bool) -> String {
    let Some((path, query)) = target.split_once('?') else { return admin_path(target, exists) };
    format!("{}?{}", admin_path(path, exists), query.split('&').map(argument).collect::<Vec<_>>().join("&"))
}

fn argument(argument: &str) -> String {
    let is_number = |text: &str| text.len() <= NUMBER_LEN_MAX && text.bytes().all(|byte| byte.is_ascii_digit());
    let (name, value) = argument.split_once('=').unwrap_or((argument, ""));
    // Text without a value can be a key, which in base64 ends with `=`.
    let has_value = !value.trim_matches('=').is_empty();
    if PUBLIC_ARGUMENTS.contains(&name) || is_number(if has_value { value } else { name }) {
        argument.to_owned()
    } else if has_value {
        format!("{name}={REDACTED}")
    } else {
        REDACTED.to_owned()
    }
}

#[test]
fn only_public_arguments_keep_their_values() {
    for (sent, expected) in [
        ("/routes?size=10&tags=a,b&dry_run&7", "/routes?size=10&tags=a,b&dry_run&7"),
        ("/key-auths/k?key=k&k&a2V5==&pin=1234567", "/key-auths/*?key=*&*&*&pin=*"),
        ("/debug/match?method=GET&url=/a?apikey=k&header=apikey:k", "/debug/match?method=GET&url=*&header=*"),
        (
            "http://a.test/console/sign-in?next=%2Fconsole%2Fconfig%2Fkey-auths%2Fk",
            "http://a.test/console/sign-in?next=*",
        ),
    ] {
        assert_eq!(target(sent, |_, _| false), expected.replace('*', REDACTED));
    }
}
