//! A path that the `api.lua` of a plugin adds to the Admin API.

use regex::Regex;
use tidegate_entity::Doc;

/// A path of the Admin API with the methods that a plugin has for it.
#[derive(Debug)]
pub struct AdminRoute {
    pub plugin: &'static str,
    /// In the syntax of Lapis: `:name` is a segment, `*` is any text, and a part in parentheses is optional.
    pub path: String,
    /// As in the header `Allow`.
    pub methods: String,
    /// A path that matches.
    pub example: String,
    /// Has a group for each of `parameters`.
    pattern: Regex,
    parameters: Vec<String>,
}

#[cfg_attr(not(feature = "lua"), allow(dead_code))]
impl AdminRoute {
    pub(super) fn new(plugin: &'static str, path: String, methods: String) -> Result<Self, String> {
        let mut pattern = String::new();
        let mut example = String::new();
        let mut parameters = Vec::new();
        let mut rest = path.strip_suffix('/').unwrap_or(&path);
        while let Some(first) = rest.chars().next() {
            rest = &rest[first.len_utf8()..];
            let name_len = rest.bytes().take_while(|byte| byte.is_ascii_alphanumeric() || *byte == b'_').count();
            match first {
                ':' if name_len > 0 => {
                    parameters.push(rest[..name_len].to_owned());
                    rest = &rest[name_len..];
                    let class = rest.strip_prefix('[').and_then(|class| class.split_once(']'));
                    rest = class.map_or(rest, |(_, after)| after);
                    pattern.push_str(&format!("([{}]+?)", class.map_or("^/".to_owned(), |(class, _)| members(class))));
                    example.push('1');
                }
                '*' => {
                    parameters.push("splat".to_owned());
                    pattern.push_str("(.+?)");
                    example.push('1');
                }
                '(' => pattern.push_str("(?:"),
                ')' => pattern.push_str(")?"),
                literal => {
                    pattern.push_str(&regex::escape(&literal.to_string()));
                    example.push(literal);
                }
            }
        }
        let pattern = Regex::new(&format!("^{pattern}/?$")).map_err(|_| format!("the path {path} is not valid"))?;
        Ok(Self { plugin, path, methods, example, pattern, parameters })
    }

    /// Returns the warning about a route whose path the Admin API has itself.
    pub fn taken_warning(&self) -> String {
        format!("the route {} of api.lua does not run: the Admin API serves that path itself", self.path)
    }

    pub(super) fn is_match(&self, path: &str) -> bool {
        self.pattern.is_match(path)
    }

    /// Returns the parameters in a path by their names. As in Kong, they are not percent-decoded.
    pub(super) fn captures(&self, path: &str) -> Doc {
        let Some(found) = self.pattern.captures(path) else { return Doc::new() };
        let named = self.parameters.iter().zip(found.iter().skip(1));
        named.filter_map(|(name, group)| Some((name.clone(), group?.as_str().into()))).collect()
    }

    /// Of the routes that match, that with the smallest rank is used: one without `*`, and then with few parameters.
    pub(super) fn rank(&self) -> (bool, usize) {
        (self.path.contains('*'), self.parameters.len())
    }
}

/// Translates the members of a class in Lua's patterns, such as `%w_`.
fn members(class: &str) -> String {
    let classes = [("%a", "[:alpha:]"), ("%d", "[:digit:]"), ("%w", "[:alnum:]"), ("%x", "[:xdigit:]"), ("%", r"\")];
    classes.iter().fold(class.to_owned(), |class, (of_lua, translated)| class.replace(of_lua, translated))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn paths_match_as_in_lapis() {
        for (pattern, path, expected) in [
            ("/a.b", "/a.b/", json!({})),
            ("/a.b", "/axb", json!(null)),
            ("/a/:id/b/", "/a/x%20y/b", json!({"id": "x%20y"})),
            ("/a/:id", "/a/x/y", json!(null)),
            ("/a/:id[%d]", "/a/x", json!(null)),
            ("/a/:id[%w%-]", "/a/x-1", json!({"id": "x-1"})),
            ("/a(/:id)", "/a", json!({})),
            ("/:name(.:format)", "/a.json", json!({"name": "a", "format": "json"})),
            ("/a/*", "/a/x/y", json!({"splat": "x/y"})),
        ] {
            let route = AdminRoute::new("a", pattern.to_owned(), String::new()).unwrap();
            assert_eq!(Value::from(route.is_match(path).then(|| route.captures(path))), expected, "{pattern}");
        }
        assert!(AdminRoute::new("a", "/a(".to_owned(), String::new()).is_err());
    }
}
