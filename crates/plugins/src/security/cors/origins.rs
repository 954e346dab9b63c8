//! The option `origins` of the plugin `cors`: which web sites may read responses.

use http::HeaderValue;
use tidegate_core::plugin::values::short_value::text_of;
use tidegate_entity::syntax::bounded_regex::SearchBudget;
use tidegate_entity::syntax::bounded_regex::pcre::{ConfiguredPattern, PatternError};
use tidegate_plugin_kit::decode::header_config::header_value;

/// The configured origins.
pub(super) enum AllowedOrigins {
    /// All origins: the option is empty or has the only element `*`.
    All,
    /// A single origin that is not a regex. As in Kong, every response names this origin, even if the request has
    /// another one.
    One(HeaderValue),
    /// Several origins, or a regex.
    Listed(Box<[OriginPattern]>),
}

/// One of several configured origins.
pub(super) enum OriginPattern {
    /// `*`
    Any,
    /// An origin such as `https://a.test`, without the default port of its scheme.
    Exact(Box<str>),
    /// A regex that must match the whole origin. Departure from Kong: in `a|b`, each alternative must match the whole
    /// origin.
    Regex(ConfiguredPattern),
    /// A regex without a colon. It must match the whole host of the origin.
    HostRegex(ConfiguredPattern),
}

/// The value of `Access-Control-Allow-Origin` for one request.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum AllowedOrigin {
    /// `*`
    All,
    /// This origin.
    One(HeaderValue),
    /// The response has no such header, so browsers do not let the web site read it.
    None,
}

impl AllowedOrigins {
    /// Parses the elements of the option. Fails if a regex is invalid or too expensive.
    pub(super) fn new(configured: &[String]) -> Result<Self, String> {
        match configured {
            [] => Ok(Self::All),
            [only] if only == "*" => Ok(Self::All),
            [only] if is_plain(only) => header_value(only).map(Self::One),
            several => several.iter().map(|text| OriginPattern::new(text)).collect::<Result<_, _>>().map(Self::Listed),
        }
    }

    /// Returns the result for a request with this `Origin` header.
    pub(super) fn find(&self, origin: Option<&[u8]>) -> AllowedOrigin {
        let patterns = match self {
            Self::All => return AllowedOrigin::All,
            Self::One(only) => return AllowedOrigin::One(only.clone()),
            Self::Listed(patterns) => patterns,
        };
        let Some(text) = origin.filter(|origin| origin.is_ascii()).and_then(|origin| str::from_utf8(origin).ok())
        else {
            return AllowedOrigin::None;
        };
        if patterns.iter().any(|pattern| matches!(pattern, OriginPattern::Any)) {
            return AllowedOrigin::All;
        }
        let origin = RequestOrigin::parse(text);
        let budget = SearchBudget::default();
        if !patterns.iter().any(|pattern| pattern.matches(&origin, &budget)) {
            return AllowedOrigin::None;
        }
        text_of(&[origin.text.as_bytes()]).map_or(AllowedOrigin::None, AllowedOrigin::One)
    }

    /// Whether responses depend on the header `Origin`, so that caches must distinguish them.
    pub(super) fn varies(&self) -> bool {
        !matches!(self, Self::All)
    }
}

impl OriginPattern {
    fn new(text: &str) -> Result<Self, String> {
        if text == "*" {
            return Ok(Self::Any);
        }
        if is_plain(text) {
            return Ok(Self::Exact(RequestOrigin::parse(text).text.into()));
        }
        let regex = ConfiguredPattern::whole(text).map_err(|error| pattern_message(text, error))?;
        Ok(if text.contains(':') { Self::Regex(regex) } else { Self::HostRegex(regex) })
    }

    fn matches(&self, origin: &RequestOrigin<'_>, budget: &SearchBudget) -> bool {
        match self {
            Self::Any => true,
            Self::Exact(text) => **text == *origin.text,
            Self::Regex(regex) => regex.is_match(origin.text.as_bytes(), budget),
            Self::HostRegex(regex) => regex.is_match(origin.host.as_bytes(), budget),
        }
    }
}

/// Returns the message for a configured origin that cannot be compiled.
pub(super) fn pattern_message(origin: &str, error: PatternError) -> String {
    error.message(origin, format!("'{origin}' is not a valid regex"))
}

/// Whether a configured origin is compared as text: it consists of letters, digits and `.:/-`. As in Kong, any other
/// text is a regex.
pub(super) fn is_plain(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".:/-".contains(&byte))
}

/// A parsed origin, without its default port and without a path.
struct RequestOrigin<'a> {
    /// Scheme, host and port, such as `http://a.test:8080`.
    text: &'a str,
    host: &'a str,
}

impl<'a> RequestOrigin<'a> {
    fn parse(text: &'a str) -> Self {
        let Some((scheme, rest)) = text.split_once("://") else { return Self { text, host: text } };
        let authority = &rest[..rest.find(['/', '?', '#']).unwrap_or(rest.len())];
        let start = scheme.len() + "://".len();
        let default_port = match scheme {
            "http" => ":80",
            "https" => ":443",
            _ => "",
        };
        let authority = authority.strip_suffix(default_port).unwrap_or(authority);
        let host = match authority.rsplit_once(':') {
            Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => host,
            _ => authority,
        };
        Self { text: &text[..start + authority.len()], host }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    /// Checks the value of `Access-Control-Allow-Origin` for a request with the header `Origin: ORIGIN`; an empty
    /// `origin` means no header. `expected`: `*`, an origin, or an empty text if the response has no such header.
    fn check(configured: &[&str], origin: &str, expected: &str) {
        let configured: Vec<String> = configured.iter().map(|text| (*text).to_owned()).collect();
        let found = AllowedOrigins::new(&configured).unwrap().find((!origin.is_empty()).then_some(origin.as_bytes()));
        let expected = match expected {
            "*" => AllowedOrigin::All,
            "" => AllowedOrigin::None,
            one => AllowedOrigin::One(one.parse().unwrap()),
        };
        assert_eq!(found, expected, "{configured:?} {origin}");
    }

    #[test]
    fn all_origins_are_allowed_by_default() {
        check(&[], "http://a.test", "*");
        check(&["*"], "", "*");
        check(&["http://a.test", "*"], "http://b.test", "*");
        check(&["http://a.test", "*"], "", "");
    }

    #[test]
    fn a_single_origin_is_always_named() {
        for origin in ["http://a.test", "http://evil.test", ""] {
            check(&["http://a.test"], origin, "http://a.test");
        }
    }

    #[test]
    fn one_of_several_origins_must_be_equal_except_for_the_default_port() {
        let several = &["http://a.test", "https://b.test:443", "http://c.test:8080"];
        check(several, "http://a.test", "http://a.test");
        check(several, "http://a.test:80", "http://a.test");
        check(several, "http://a.test:443", "");
        check(several, "https://b.test", "https://b.test");
        check(several, "http://c.test:8080", "http://c.test:8080");
        check(several, "http://c.test", "");
        check(several, "http://a.test.evil", "");
        check(several, "null", "");
        check(several, "", "");
    }

    #[test]
    fn a_regex_matches_the_whole_origin_or_the_whole_host() {
        let regex = &["https?://[a-z]+\\.a\\.test(:[0-9]+)?"];
        check(regex, "https://x.a.test:81", "https://x.a.test:81");
        check(regex, "https://x.a.test.evil", "");
        check(regex, "https://evil?https://x.a.test", "");
        check(&["^http://a\\.test$"], "http://a.test", "http://a.test");
        check(&["http://a\\.test|http://b\\.test"], "http://a.test.evil", "");
        check(&["(.*\\.)?a\\.test"], "https://x.a.test:81", "https://x.a.test:81");
        check(&["(.*\\.)?a\\.test"], "https://a.test.evil:81", "");
    }

    #[test]
    fn a_regex_can_look_around_and_allows_nothing_when_it_takes_too_long() {
        let regex = &[r"https://(?!admin\.).*\.example\.test"];
        check(regex, "https://www.example.test", "https://www.example.test");
        check(regex, "https://admin.example.test", "");
        check(regex, "https://www.example.test.evil", "");
        let slow = &["https://(?!(a|aa)+(?!a)b).*"];
        check(slow, "https://aaa", "https://aaa");
        check(slow, &format!("https://{}", "a".repeat(60)), "");
    }

    #[test]
    fn an_expensive_regex_is_rejected() {
        assert!(AllowedOrigins::new(&["(a{1,100}){1,100}".to_owned()]).is_err());
    }
}
