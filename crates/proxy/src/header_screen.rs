//! Removes the request headers with which a client could make a service run another handler than that of the path.
//!
//! Routes and plugins judge the path in the request line, so the service must not take it from elsewhere. The headers
//! are removed before the exchange starts: the router, plugins and logs never see them, and a plugin can still set them.
//! A peer in `trusted_ips` is no exception, because load balancers pass on the headers of their clients.

use tidegate_core::http1::field_list::FieldLine;
use tidegate_core::http1::head_fields::HeadFieldsMut;
use tidegate_core::http1::header_name::{bloom_bit, is_alias};

/// The headers that replace or shorten the path, or bypass a rewrite, in a common server or framework.
///
/// `X-Forwarded-Prefix` is not listed, because the gateway writes that header itself.
pub const PATH_HEADERS: [&str; 8] = [
    // Gunicorn cuts the value of the first from the start of the path, and accepts both from a proxy by default.
    "SCRIPT_NAME",
    "PATH_INFO",
    // The usual WSGI middleware for an app behind a proxy treats this one like `SCRIPT_NAME`.
    "X-Script-Name",
    // Meant for the rewrite modules of IIS. Many PHP apps, and older Symfony and Zend Framework, obey them on any server.
    "X-Original-URL",
    "X-Rewrite-URL",
    // Internal to Next.js. In some releases the first two select the page, and the third skips the middleware.
    "X-Invoke-Path",
    "X-Matched-Path",
    "X-Middleware-Subrequest",
];

/// Selects the headers that are removed from each request of a client. By default, these are the `PATH_HEADERS`.
#[derive(Clone, Debug)]
pub struct HeaderScreen {
    /// The `PATH_HEADERS` that are not allowed.
    names: Vec<&'static str>,
    allows_underscores: bool,
    /// Bloom filter of all names that may be removed. All spellings of a name have the same bit.
    bloom_filter: u64,
}

impl HeaderScreen {
    /// `allowed`: the `PATH_HEADERS` that clients may send. Without `allows_underscores`, other names pass only if they
    /// have letters, digits and hyphens alone, as in nginx.
    pub fn new(allowed: &[&str], allows_underscores: bool) -> Self {
        let names = Vec::from_iter(PATH_HEADERS.into_iter().filter(|name| !allowed.contains(name)));
        let of_names = names.iter().fold(0, |filter, name| filter | bloom_bit(name.as_bytes()));
        Self { names, allows_underscores, bloom_filter: if allows_underscores { of_names } else { u64::MAX } }
    }

    /// Whether a request whose names have this Bloom filter may have a header to remove. `false` is certain.
    #[inline(always)]
    pub(crate) fn may_remove(&self, bloom_filter: u64) -> bool {
        self.bloom_filter & bloom_filter != 0
    }

    #[cold]
    pub(crate) fn remove_from(&self, headers: &mut HeadFieldsMut<'_>) {
        headers.remove_if(|line| self.removes(line));
    }

    fn removes(&self, line: FieldLine<'_>) -> bool {
        let is_plain = || line.name.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'-');
        if !self.may_remove(line.bloom_bit) {
            return false;
        }
        match PATH_HEADERS.into_iter().find(|name| is_alias(line.name, name)) {
            Some(name) => self.names.contains(&name),
            None => !self.allows_underscores && !is_plain(),
        }
    }
}

impl Default for HeaderScreen {
    fn default() -> Self {
        Self::new(&[], true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_allowed_path_header_passes_even_if_underscores_do_not() {
        let screen = HeaderScreen::new(&["SCRIPT_NAME"], false);
        let removes = |name: &str| {
            let name = name.as_bytes();
            screen.removes(FieldLine { name, value: b"", bloom_bit: bloom_bit(name), is_sensitive: false })
        };
        assert_eq!(["script_name", "PATH_INFO", "x_other", "x-other"].map(removes), [false, true, true, false]);
    }

    #[test]
    fn the_headers_of_usual_clients_cause_no_search() {
        // Not `traceparent`, which shares its bit with `X-Middleware-Subrequest`, and so costs one scan of the names.
        let usual = "host user-agent accept accept-encoding accept-language connection content-type content-length cookie \
                     authorization apikey origin referer x-api-key x-request-id x-request-start x-forwarded-for \
                     x-forwarded-proto x-forwarded-port x-forwarded-ssl x-real-ip via fly-client-ip fly-request-id";
        for name in usual.split(' ') {
            assert!(!HeaderScreen::default().may_remove(bloom_bit(name.as_bytes())), "{name}");
        }
    }
}
