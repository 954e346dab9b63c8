//! Translates a Lua pattern to a regular expression over bytes that matches the same texts.

use std::iter::Peekable;
use std::str::Bytes;

use regex::bytes::Regex;

type Rest<'p> = Peekable<Bytes<'p>>;

/// Fails for an invalid pattern, and for `%b`, `%f` and back references, which regular expressions cannot express.
pub(crate) fn to_regex(pattern: &str) -> Result<String, String> {
    let regex = translate(pattern).filter(|regex| Regex::new(regex).is_ok());
    regex.ok_or_else(|| {
        format!("'{pattern}' is not a Lua pattern, or uses %b, %f or a back reference: write it without")
    })
}

fn translate(pattern: &str) -> Option<String> {
    let mut regex = String::from("(?s-u)");
    let mut rest = pattern.bytes().peekable();
    regex.extend(rest.next_if_eq(&b'^').map(char::from));
    while let Some(byte) = rest.next() {
        let item = match byte {
            b'(' | b')' => {
                regex.push(byte.into());
                continue;
            }
            b'$' if rest.peek().is_none() => "$".to_owned(),
            b'.' => ".".to_owned(),
            b'%' => format!("[{}]", escaped(rest.next()?)?),
            b'[' => set(&mut rest)?,
            other => literal(other),
        };
        regex.push_str(&item);
        let repetition = rest.next_if(|next| b"*+-?".contains(next));
        regex.extend(repetition.map(|sign| if sign == b'-' { '*' } else { char::from(sign) }));
    }
    Some(regex)
}

/// Translates a set after its `[`.
fn set(rest: &mut Rest<'_>) -> Option<String> {
    let mut set = String::from(if rest.next_if_eq(&b'^').is_some() { "[^" } else { "[" });
    // The first member may be `]`.
    loop {
        match rest.next()? {
            b'%' => set.push_str(&escaped(rest.next()?)?),
            first => {
                set.push_str(&literal(first));
                let mut ahead = rest.clone();
                if let (Some(b'-'), Some(last)) = (ahead.next(), ahead.next().filter(|last| *last != b']')) {
                    set.extend(["-", &literal(last)]);
                    *rest = ahead;
                }
            }
        }
        if rest.next_if_eq(&b']').is_some() {
            return Some(set + "]");
        }
    }
}

/// Translates what follows `%`, as members of a set.
fn escaped(byte: u8) -> Option<String> {
    let class = match byte.to_ascii_lowercase() {
        b'a' => "alpha",
        b'c' => "cntrl",
        b'd' => "digit",
        b'g' => "graph",
        b'l' => "lower",
        b'p' => "punct",
        b's' => "space",
        b'u' => "upper",
        b'w' => "alnum",
        b'x' => "xdigit",
        _ => return (!byte.is_ascii_alphanumeric()).then(|| literal(byte)),
    };
    Some(format!("[:{}{class}:]", if byte.is_ascii_uppercase() { "^" } else { "" }))
}

fn literal(byte: u8) -> String {
    format!("\\x{byte:02X}")
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_lua() {
        for (pattern, matching, other) in [
            ("/health", "/a/health/b", "/heal"),
            ("^/health$", "/health", "/health/b"),
            ("^/v%d+/(open)", "/v12/open", "/v/open"),
            ("/my-app", "/mapp", "/my-app"),
            ("/my%-app", "/my-app", "/myapp"),
            ("%.js$", "/a.js", "/axjs"),
            ("^/[a-c%d_-]+$", "/a1_-", "/d"),
            ("^/[^/]*$", "/a", "/a/b"),
            ("^/[]]", "/]", "/a"),
            ("^/%W", "/.", "/a"),
            ("a|b{2}", "/a|b{2}", "/a"),
            ("a$b^", "/a$b^", "/ab"),
        ] {
            let regex = Regex::new(&to_regex(pattern).unwrap()).unwrap();
            assert_eq!([matching, other].map(|path| regex.is_match(path.as_bytes())), [true, false], "{pattern}");
        }
        for pattern in ["%b()", "%f[a]", "(a)%1", "[a", "a%", "(a"] {
            assert!(to_regex(pattern).is_err(), "{pattern}");
        }
    }
}
