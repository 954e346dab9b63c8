//! Splits URLs in the same way as Kong's URL library, for the shorthand `url` of a service and for URLs in plugin
//! configs.

/// The parts of a URL, split at the delimiters without validation.
pub struct UrlParts<'a> {
    pub scheme: Option<&'a str>,
    /// Whether the URL contains a user name or password.
    pub has_user: bool,
    pub host: Option<&'a str>,
    pub port: Option<u64>,
    pub path: Option<&'a str>,
}

impl<'a> UrlParts<'a> {
    /// Splits any text. Parts that the text lacks are `None`.
    pub fn split(url: &'a str) -> Self {
        let rest = url.split_once('#').map_or(url, |(before, _)| before);
        let (scheme, rest) = match rest.split_once(':') {
            Some((scheme, after)) if is_scheme(scheme) => (Some(scheme), after),
            _ => (None, rest),
        };
        let rest = rest.split_once('?').map_or(rest, |(before, _)| before);
        let (authority, path) = match rest.strip_prefix("//") {
            None => (None, rest),
            Some(after) => {
                let (authority, path) = after.split_at(after.find('/').unwrap_or(after.len()));
                (Some(authority), path)
            }
        };
        let path = path.split_once(';').map_or(path, |(before, _)| before);
        let (host, port) = authority.map_or((None, None), split_authority);
        let has_user = authority.is_some_and(|authority| authority.contains('@'));
        Self { scheme, has_user, host, port, path: Some(path).filter(|path| !path.is_empty()) }
    }
}

/// Returns host and port. Removes user information and the brackets of an IPv6 address.
fn split_authority(authority: &str) -> (Option<&str>, Option<u64>) {
    let authority = authority.split_once('@').map_or(authority, |(_, after)| after);
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if !port.contains(']') => (host, port.parse().ok()),
        _ => (authority, None),
    };
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    (Some(bare).filter(|host| !host.is_empty()), port)
}

fn is_scheme(text: &str) -> bool {
    text.bytes().next().is_some_and(|byte| byte.is_ascii_alphanumeric())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte))
}
