//! The paths whose stored responses a successful write outdates (RFC 9111 §4.4).

use http::header::{CONTENT_LOCATION, LOCATION};
use tidegate_entity::syntax::path_readings::request_path;

use crate::http1::head_fields::HeadFields;

/// Returns the path of a write, and those on the same host that `Location` and `Content-Location` of its response name.
/// A service must not outdate the responses of other hosts. `host`: without the port. `path`: normalised.
pub fn written_paths(host: &str, path: &[u8], response: HeadFields<'_>) -> Vec<Vec<u8>> {
    let mut paths = vec![path.to_vec()];
    for name in [LOCATION, CONTENT_LOCATION] {
        let named = response.first(&name).and_then(|reference| resolve(host, path, reference));
        paths.extend(named.filter(|named| !paths.contains(named)));
    }
    paths
}

/// Returns the normalised path of a URI reference (RFC 3986 §5.2), unless that leads to another host.
fn resolve(host: &str, base: &[u8], reference: &[u8]) -> Option<Vec<u8>> {
    let reference = reference.split(|byte| b"?#".contains(byte)).next()?;
    let rest = without_scheme(reference)?;
    let path = match rest {
        [b'/', b'/', rest @ ..] => {
            let (authority, path) = rest.split_at(rest.iter().position(|byte| *byte == b'/').unwrap_or(rest.len()));
            has_host(authority, host).then(|| [b"/".as_slice(), path].concat())?
        }
        [b'/', ..] => rest.to_vec(),
        [] => base.to_vec(),
        _ => [&base[..=base.iter().rposition(|byte| *byte == b'/')?], rest].concat(),
    };
    Some(request_path(&path).into_owned())
}

/// Returns `None` for a scheme other than `http` and `https`.
fn without_scheme(reference: &[u8]) -> Option<&[u8]> {
    let end = reference.iter().position(|byte| b":/".contains(byte));
    let Some(colon) = end.filter(|end| reference[*end] == b':') else { return Some(reference) };
    let scheme = &reference[..colon];
    (scheme.eq_ignore_ascii_case(b"http") || scheme.eq_ignore_ascii_case(b"https")).then(|| &reference[colon + 1..])
}

/// Ignores the port, as `CachedUrl` does.
fn has_host(authority: &[u8], host: &str) -> bool {
    authority.split_at_checked(host.len()).is_some_and(|(name, port)| {
        let is_port = matches!(port, [b':', digits @ ..] if digits.iter().all(u8::is_ascii_digit));
        name.eq_ignore_ascii_case(host.as_bytes()) && (port.is_empty() || is_port)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_are_resolved_within_the_host() {
        for (reference, expected) in [
            ("/7?saved=1#top", Some("/7")),
            ("/x/../%37", Some("/7")),
            ("/a:b", Some("/a:b")),
            ("view", Some("/items/7/view")),
            ("../8", Some("/items/8")),
            ("?saved", Some("/items/7/edit")),
            ("HTTPS://A.test:8443/7", Some("/7")),
            ("//a.test", Some("/")),
            ("//b.test/7", None),
            ("http://a.test.b.test/7", None),
            ("http://a.test@b.test/7", None),
            ("http://a.test:1@b.test/7", None),
            ("http://b.test?//a.test/7", None),
            ("ftp://a.test/7", None),
        ] {
            let path = resolve("a.test", b"/items/7/edit", reference.as_bytes());
            assert_eq!(path.as_deref(), expected.map(str::as_bytes), "{reference}");
        }
    }
}
