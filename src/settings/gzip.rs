//! Settings for the compression of responses: nginx's directive `gzip` and its relatives.

use fancy_regex::{Regex, RegexBuilder};
use http::Version;
use tidegate_core::listen::directive;
use tidegate_proxy::gzip::{GzipOptions, ProxiedCondition};

use crate::settings::reader::{SettingsReader, size};

/// Maximum number of backtracking steps of one search in `User-Agent`. It keeps a search below a few milliseconds.
const BACKTRACK_STEPS_MAX: usize = 100_000;
/// The meaning of `msie6` in `gzip_disable`: Internet Explorer up to version 6 without Service Pack 2.
const MSIE6: &str = r"^(?!.*Opera).*MSIE (?:[45]\.|6\.(?!.*SV1))";

/// Reads the options; `None` if compression is off. Mistakes are reported in either case.
pub(super) fn gzip_options(reader: &mut SettingsReader) -> Option<GzipOptions> {
    let types = reader.parsed("nginx_proxy_gzip_types", "media types, as in text/css application/json, or *", words);
    for listed in types.iter().flatten().filter(|listed| *listed != "*") {
        if !listed.contains('/') || listed.contains('*') {
            let advice = "write whole media types, as in application/json, or a single *";
            reader.warnings.push(format!("nginx_proxy_gzip_types: '{listed}' matches no response: {advice}"));
        }
    }
    let allowed = "off, any, or some of expired, no-cache, no-store, private, no_last_modified, no_etag and auth";
    let proxied = reader.parsed("nginx_proxy_gzip_proxied", allowed, proxied);
    let disable = reader.parsed("nginx_proxy_gzip_disable", "regular expressions for User-Agent, or msie6", patterns);
    let options = GzipOptions {
        level: reader.whole("nginx_proxy_gzip_comp_level", 1..=9).unwrap_or(1) as u32,
        // nginx compresses HTML whatever the list is.
        types: types.into_iter().flatten().chain(["text/html".to_owned()]).collect(),
        min_length: reader.parsed("nginx_proxy_gzip_min_length", "bytes, as in 1k", size).unwrap_or(20),
        vary: reader.flag("nginx_proxy_gzip_vary"),
        proxied: proxied.unwrap_or_default(),
        http_version: match reader.text("nginx_proxy_gzip_http_version").as_deref() {
            Some("1.0") => Version::HTTP_10,
            _ => Version::HTTP_11,
        },
        disable: disable.unwrap_or_default(),
    };
    reader.flag("nginx_proxy_gzip").then_some(options)
}

/// Returns the lower-case words of a list. Commas separate them too, as in the other lists of `kong.conf`.
fn words(text: &str) -> Option<Vec<String>> {
    directive::arguments(&text.replace(',', " ").to_ascii_lowercase()).ok()
}

/// Parses `gzip_proxied`. `off` overrides all other words.
fn proxied(text: &str) -> Option<Vec<ProxiedCondition>> {
    let mut conditions = Vec::new();
    let mut is_off = false;
    for word in words(text)? {
        match word.as_str() {
            "off" => is_off = true,
            "any" => conditions.push(ProxiedCondition::Any),
            "auth" => conditions.push(ProxiedCondition::Auth),
            "expired" => conditions.push(ProxiedCondition::Expired),
            "no-cache" => conditions.push(ProxiedCondition::CacheControl("no-cache")),
            "no-store" => conditions.push(ProxiedCondition::CacheControl("no-store")),
            "private" => conditions.push(ProxiedCondition::CacheControl("private")),
            "no_last_modified" => conditions.push(ProxiedCondition::NoLastModified),
            "no_etag" => conditions.push(ProxiedCondition::NoEtag),
            _ => return None,
        }
    }
    Some(if is_off { Vec::new() } else { conditions })
}

/// Parses `gzip_disable`. As in nginx, the patterns ignore letter case.
///
/// A text without quotes is one pattern, apart from the word `msie6`. The quotes around a whole value are removed before,
/// and the parts of `MSIE [1-6]\.` would match every browser.
fn patterns(text: &str) -> Option<Vec<Regex>> {
    let compile = |pattern: &String| {
        let pattern = if pattern == "msie6" { MSIE6.to_owned() } else { format!("(?i){pattern}") };
        RegexBuilder::new(&pattern).backtrack_limit(BACKTRACK_STEPS_MAX).build().ok()
    };
    let mut patterns = directive::arguments(text).ok()?;
    if !text.contains(['"', '\'']) {
        let (named, words): (Vec<_>, Vec<_>) = patterns.into_iter().partition(|word| word == "msie6");
        patterns = named.into_iter().chain((!words.is_empty()).then(|| words.join(" "))).collect();
    }
    patterns.iter().map(compile).collect()
}
