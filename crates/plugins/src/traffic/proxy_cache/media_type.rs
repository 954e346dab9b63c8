//! The option `content_type`: the media types of responses that are stored.

/// A media type, or a pattern such as `text/*`. As in Kong, the parameters must be equal, so `a/b` does not match
/// `a/b;v=1`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct MediaTypePattern {
    /// The part before the slash, in lower case; `*` matches all.
    main: Box<str>,
    /// The part after the slash, in lower case; `*` matches all.
    sub: Box<str>,
    /// Pairs of a name in lower case and a value, sorted.
    parameters: Box<[(String, String)]>,
}

impl MediaTypePattern {
    /// Returns `None` if the text is not a media type.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split(';').map(str::trim);
        let essence = parts.next()?.to_ascii_lowercase();
        let (main, sub) = if essence == "*" { ("*", "*") } else { essence.split_once('/')? };
        let parameter = |part: &str| {
            let (name, value) = part.split_once('=')?;
            Some((name.trim().to_ascii_lowercase(), value.trim().trim_matches('"').to_owned()))
        };
        let mut parameters = parts.filter(|part| !part.is_empty()).map(parameter).collect::<Option<Vec<_>>>()?;
        parameters.sort();
        let is_valid = !main.is_empty() && !sub.is_empty();
        is_valid.then(|| Self { main: main.into(), sub: sub.into(), parameters: parameters.into() })
    }

    /// Whether the media type of a response matches.
    pub(super) fn matches(&self, response: &MediaTypePattern) -> bool {
        let part = |pattern: &str, text: &str| pattern == "*" || pattern == text;
        part(&self.main, &response.main) && part(&self.sub, &response.sub) && self.parameters == response.parameters
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn types_and_parameters_have_to_match() {
        let check = |pattern: &str, response: &str, expected: bool| {
            let parse = |text| MediaTypePattern::parse(text).unwrap();
            assert_eq!(parse(pattern).matches(&parse(response)), expected, "{pattern} {response}");
        };
        check("text/plain", "Text/Plain", true);
        check("text/plain", "text/plain; charset=utf-8", false);
        check("text/plain; charset=utf-8", "text/plain;Charset=\"utf-8\"", true);
        check("text/plain; charset=utf-8", "text/plain; charset=latin1", false);
        check("text/*", "text/css", true);
        check("*/*", "text/css", true);
        check("*", "text/css", true);
        check("application/*", "text/css", false);
        assert_eq!(MediaTypePattern::parse("text"), None);
        assert_eq!(MediaTypePattern::parse("text/plain; charset"), None);
    }
}
