//! Conversion of HTML form data, which the Admin API accepts like Kong, into JSON documents.
//!
//! First, argument names such as `config.redis.host` are expanded into a tree of strings. Then the strings are
//! converted to the types that the declaration has. These are two steps because the fields of a plugin's `config`
//! depend on the plugin's name, which is one of the arguments.
//!
//! The type is never guessed from the text of a value: a username `123` must remain a string.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::declare::{Field, FieldType, Shorthand};
use crate::doc::Doc;
use crate::kind::Kind;
use crate::kind::plugin_declaration::Plugins;
use crate::kinds::credentials::keyauth_credential::HASH_KEY;

/// Names and values of a form's arguments, in the order sent.
pub type FormPairs = Vec<(String, String)>;

/// Maximum number of arguments in a form; the same as Kong's.
pub const ARGUMENTS_MAX: usize = 1000;
/// Maximum number of segments in an argument name. Kong's most deeply nested field has six.
const SEGMENTS_MAX: usize = 32;

/// Expands the arguments of a form into a tree. Names can have the forms `a.b`, `a[]`, `a[1]` and `a[key]`; a repeated
/// name makes a list. All values are strings, except that an empty value becomes null.
///
/// A list whose indexes are not 1, 2, 3, … becomes an object with the indexes as keys, which list fields reject. The
/// error is a text for the client about a name that cannot be expanded.
pub fn expand(pairs: FormPairs) -> Result<Doc, String> {
    if pairs.len() > ARGUMENTS_MAX {
        return Err("Too many arguments".to_owned());
    }
    let mut root = FormNode::Map(Vec::new());
    for (name, text) in pairs {
        let name = decode_brackets(&name);
        let segments = segments(&name).ok_or_else(|| invalid_name(&name))?;
        let leaf = if text.is_empty() { Value::Null } else { Value::String(text) };
        root.insert(&segments, leaf).ok_or_else(|| invalid_name(&name))?;
    }
    match root.into_value() {
        Value::Object(doc) => Ok(doc),
        _ => Ok(Doc::new()),
    }
}

/// Type of the strings in a list of child entities, such as `snis` of a certificate.
static LISTED_CHILD: Field = Field::string("");

/// Converts the strings of an expanded form to the types of the fields of `kind`. `plugin_name` is the name of the
/// stored plugin, for a PATCH whose form does not contain the name.
pub fn coerce(kind: Kind, tree: Doc, plugins: &Plugins, plugin_name: Option<&str>) -> Doc {
    let kind = plugins.declared(kind);
    let config = kind.plugin_fields().and_then(|fields| {
        let name = tree.get(fields.name).and_then(Value::as_str).or(plugin_name)?;
        Some((fields.config, &plugins.named(name)?.config))
    });
    let typed = tree.into_iter().map(|(name, value)| {
        let value = match config {
            Some((field, config)) if field == name => convert(&FieldType::Record(config), value),
            _ if name == "ttl" && kind.ttl => convert(&FieldType::Integer, value),
            _ if name == HASH_KEY && kind.has_hashable_key() => convert(&FieldType::Boolean, value),
            _ if kind.child_lists.iter().any(|list| list.field == name) => {
                convert(&FieldType::Array(&LISTED_CHILD), value)
            }
            _ => member(kind.fields, kind.shorthands, &name, value),
        };
        (name, value)
    });
    typed.collect()
}

/// Converts the strings `true` and `false` to booleans. For Admin API endpoints without a declaration of their fields.
pub fn coerce_booleans(tree: Doc) -> Doc {
    tree.into_iter().map(|(name, value)| (name, boolean(value))).collect()
}

/// A segment of an argument name.
#[derive(Debug, PartialEq, Eq)]
enum Segment<'a> {
    Name(&'a str),
    /// `[]`: the next element of a list.
    Append,
    /// `[n]`: an element of a list, counted from 1.
    Index(u32),
}

/// A node of the tree that the arguments form.
enum FormNode {
    Leaf(Value),
    List(BTreeMap<u32, FormNode>),
    Map(Vec<(String, FormNode)>),
}

impl FormNode {
    fn new(segments: &[Segment<'_>], leaf: Value) -> Option<Self> {
        let mut node = match segments.first() {
            None => return Some(Self::Leaf(leaf)),
            Some(Segment::Name(_)) => Self::Map(Vec::new()),
            Some(Segment::Append | Segment::Index(_)) => Self::List(BTreeMap::new()),
        };
        node.insert(segments, leaf)?;
        Some(node)
    }

    /// Adds a value at the path `segments`. Returns `None` when another argument has a value of a different structure
    /// there.
    fn insert(&mut self, segments: &[Segment<'_>], leaf: Value) -> Option<()> {
        match (segments.split_first(), self) {
            (Some((Segment::Name(name), rest)), Self::Map(members)) => {
                match members.iter_mut().find(|(known, _)| known == name) {
                    Some((_, node)) => return node.insert(rest, leaf),
                    None => members.push(((*name).to_owned(), Self::new(rest, leaf)?)),
                }
            }
            (Some((Segment::Name(_), _)), _) | (_, Self::Map(_)) => return None,
            (Some((Segment::Index(index), rest)), node) => {
                let mut list = node.take_list();
                let taken = match list.get_mut(index) {
                    Some(node) => node.insert(rest, leaf),
                    None => Self::new(rest, leaf).map(|new| drop(list.insert(*index, new))),
                };
                *node = Self::List(list);
                return taken;
            }
            (Some((Segment::Append, rest)), node) => node.append(Self::new(rest, leaf)?),
            (None, node) => node.append(Self::Leaf(leaf)),
        }
        Some(())
    }

    /// Adds an element to the end of the list. Turns a node that is not a list into one.
    fn append(&mut self, node: Self) {
        let mut list = self.take_list();
        let index = list.last_key_value().map_or(1, |(last, _)| last.saturating_add(1));
        list.insert(index, node);
        *self = Self::List(list);
    }

    /// Takes the list out of this node. A single value becomes the first element of a new list. The caller stores the
    /// list in the node again.
    fn take_list(&mut self) -> BTreeMap<u32, FormNode> {
        match std::mem::replace(self, Self::List(BTreeMap::new())) {
            Self::List(list) => list,
            single => BTreeMap::from([(1, single)]),
        }
    }

    fn into_value(self) -> Value {
        match self {
            Self::Leaf(value) => value,
            Self::Map(members) => members.into_iter().map(|(name, node)| (name, node.into_value())).collect(),
            Self::List(list) if list.keys().copied().eq(1..=list.len() as u32) => {
                list.into_values().map(Self::into_value).collect()
            }
            Self::List(list) => list.into_iter().map(|(index, node)| (index.to_string(), node.into_value())).collect(),
        }
    }
}

/// Decodes brackets that the client percent-encoded twice.
fn decode_brackets(name: &str) -> String {
    let mut out = name.to_owned();
    for (encoded, bracket) in [("%5B", "["), ("%5b", "["), ("%5D", "]"), ("%5d", "]")] {
        if out.contains(encoded) {
            out = out.replace(encoded, bracket);
        }
    }
    out
}

/// Splits an argument name into its segments. Returns `None` when a segment is empty, as in `a..b` or `a.`, when a
/// bracket is not closed, or when there are too many segments. Kong accepts a dot at the start or end, and uses a
/// different name.
fn segments(name: &str) -> Option<Vec<Segment<'_>>> {
    let mut segments = Vec::new();
    let mut rest = name;
    while segments.len() < SEGMENTS_MAX {
        let end = rest.find(['.', '[']).unwrap_or(rest.len());
        let (word, mut tail) = rest.split_at(end);
        if word.is_empty() {
            return None;
        }
        segments.push(Segment::Name(word));
        while let Some(inside) = tail.strip_prefix('[') {
            let (key, after) = inside.split_once(']')?;
            segments.push(bracketed(key));
            tail = after;
        }
        match tail.strip_prefix('.') {
            Some(next) => rest = next,
            None if tail.is_empty() && segments.len() <= SEGMENTS_MAX => return Some(segments),
            None => return None,
        }
    }
    None
}

/// Returns the segment for the text between two brackets.
fn bracketed(key: &str) -> Segment<'_> {
    if key.is_empty() {
        return Segment::Append;
    }
    let index = (key.bytes().all(|byte| byte.is_ascii_digit())).then(|| key.parse().ok()).flatten();
    index.map_or(Segment::Name(key), Segment::Index)
}

fn invalid_name(name: &str) -> String {
    let shown: String = name.chars().take(100).collect();
    format!("cannot make sense of the argument name '{shown}'")
}

/// Converts the value of a member to the type of the field or shorthand `name`.
fn member(fields: &[Field], shorthands: &[Shorthand], name: &str, value: Value) -> Value {
    let field = fields.iter().find(|field| field.name == name).map(|field| &field.field_type);
    let shorthand = || shorthands.iter().find(|shorthand| shorthand.name == name);
    match field.or_else(|| shorthand().map(|shorthand| &shorthand.field_type)) {
        Some(field_type) => convert(field_type, value),
        None => value,
    }
}

/// Converts the values of all members of an object.
fn members(fields: &[Field], shorthands: &[Shorthand], doc: Doc) -> Value {
    let typed = doc.into_iter().map(|(name, value)| {
        let value = member(fields, shorthands, &name, value);
        (name, value)
    });
    typed.collect()
}

/// Converts strings in a value to a field's type. Leaves text that cannot be converted unchanged; validation rejects
/// it.
fn convert(field_type: &FieldType, value: Value) -> Value {
    match (*field_type, value) {
        (FieldType::Integer | FieldType::Number, Value::String(text)) => number(&text).unwrap_or(Value::String(text)),
        (FieldType::Boolean, value @ Value::String(_)) => boolean(value),
        (FieldType::Array(element) | FieldType::Set(element), Value::Array(items)) => {
            items.into_iter().map(|item| convert(&element.field_type, item)).collect()
        }
        (FieldType::Array(element) | FieldType::Set(element), text @ Value::String(_)) => {
            Value::Array(vec![convert(&element.field_type, text)])
        }
        (FieldType::Map { values, .. }, Value::Object(doc)) => {
            doc.into_iter().map(|(name, value)| (name, convert(&values.field_type, value))).collect()
        }
        (FieldType::Record(record), Value::Object(doc)) => members(record.fields, record.shorthands, doc),
        (FieldType::Foreign { kind, .. }, Value::Object(doc)) => match Kind::named(kind) {
            Some(target) => members(target.fields, target.shorthands, doc),
            None => Value::Object(doc),
        },
        (_, value) => value,
    }
}

/// Converts the strings `true` and `false` in a value to booleans.
fn boolean(value: Value) -> Value {
    match value {
        Value::String(text) if text == "true" => Value::Bool(true),
        Value::String(text) if text == "false" => Value::Bool(false),
        Value::Array(items) => items.into_iter().map(boolean).collect(),
        Value::Object(doc) => doc.into_iter().map(|(name, value)| (name, boolean(value))).collect(),
        other => other,
    }
}

/// Parses a number as Lua, Kong's language, does: decimal with an optional fraction and exponent, or hexadecimal, with
/// optional spaces around it.
fn number(text: &str) -> Option<Value> {
    let text = text.trim_ascii();
    let (sign, digits) = match text.strip_prefix('-') {
        Some(digits) => (-1, digits),
        None => (1, text.strip_prefix('+').unwrap_or(text)),
    };
    if let Some(hex) = digits.strip_prefix("0x").or_else(|| digits.strip_prefix("0X")) {
        let all_hex = hex.bytes().all(|byte| byte.is_ascii_hexdigit());
        return all_hex.then(|| i64::from_str_radix(hex, 16).ok())?.map(|number| Value::from(sign * number));
    }
    if !digits.starts_with(|first: char| first.is_ascii_digit() || first == '.') {
        return None;
    }
    match text.strip_prefix('+').unwrap_or(text).parse::<i64>() {
        Ok(whole) => Some(whole.into()),
        // The first character excludes `inf` and `nan`. A number that overflows to infinity is not valid in JSON.
        Err(_) => serde_json::Number::from_f64(text.parse().ok()?).map(Value::Number),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::declare::{Literal, RecordSchema};
    use crate::kind::plugin_declaration::PluginDeclaration;

    static PLUGIN: PluginDeclaration = PluginDeclaration {
        name: "limits",
        priority: 1,
        config: RecordSchema {
            fields: &[
                Field::number("minute"),
                Field::boolean("hide").default(Literal::Bool(false)),
                Field::array("names", &TEXT),
                Field::record("redis", &REDIS),
                Field::map("lua", &TEXT, &TEXT),
            ],
            shorthands: &[Shorthand::alias("redis_port", FieldType::Integer, &["redis", "port"], "old")],
            rules: &[],
        },
        rules: &[],
        scopes: PluginDeclaration::ANY_SCOPE,
        protocols: &[],
        ..PluginDeclaration::EMPTY
    };
    static REDIS: RecordSchema =
        RecordSchema { fields: &[Field::string("host"), Field::integer("port")], shorthands: &[], rules: &[] };
    static TEXT: Field = Field::string("");

    fn pairs(form: &[(&str, &str)]) -> FormPairs {
        form.iter().map(|&(name, text)| (name.to_owned(), text.to_owned())).collect()
    }

    fn assert_expanded(form: &[(&str, &str)], expected: Value) {
        assert_eq!(expand(pairs(form)).map(Value::Object), Ok(expected), "{form:?}");
    }

    fn assert_coerced(kind: Kind, form: &[(&str, &str)], expected: Value) {
        let tree = expand(pairs(form)).unwrap_or_else(|text| panic!("{form:?}: {text}"));
        let typed = coerce(kind, tree, &Plugins::new([&PLUGIN]), None);
        assert_eq!(Value::Object(typed), expected, "{form:?}");
    }

    #[test]
    fn names_are_expanded_to_a_tree() {
        assert_expanded(&[("name", "x")], json!({"name": "x"}));
        assert_expanded(&[("name", "")], json!({"name": null}));
        assert_expanded(&[("hosts", "a"), ("hosts", "b"), ("hosts", "c")], json!({"hosts": ["a", "b", "c"]}));
        assert_expanded(&[("hosts[]", "a"), ("hosts[]", "b")], json!({"hosts": ["a", "b"]}));
        assert_expanded(&[("hosts[2]", "b"), ("hosts[1]", "a")], json!({"hosts": ["a", "b"]}));
        assert_expanded(&[("hosts", "a"), ("hosts[]", "b")], json!({"hosts": ["a", "b"]}));
        assert_expanded(&[("tags[]", "a"), ("tags[2]", "b")], json!({"tags": ["a", "b"]}));
        assert_expanded(&[("tags%5B%5D", "a"), ("tags%5b2%5d", "b")], json!({"tags": ["a", "b"]}));
        assert_expanded(&[("tags[1]", "a"), ("tags[2]", "b"), ("tags[2]", "c")], json!({"tags": ["a", ["b", "c"]]}));
        assert_expanded(&[("config.a.b", "x"), ("config.c", "y")], json!({"config": {"a": {"b": "x"}, "c": "y"}}));
        assert_expanded(
            &[("headers.x-env", "a"), ("headers[x-b]", "b")],
            json!({"headers": {"x-env": "a", "x-b": "b"}}),
        );
        assert_expanded(&[("headers.x[]", "1"), ("headers.x[]", "2")], json!({"headers": {"x": ["1", "2"]}}));
        assert_expanded(&[("c.x[some.key]", "v")], json!({"c": {"x": {"some.key": "v"}}}));
        assert_expanded(
            &[("s[1].ip", "i"), ("s[1].port", "80"), ("s[2].port", "81")],
            json!({"s": [{"ip": "i", "port": "80"}, {"port": "81"}]}),
        );
    }

    #[test]
    fn indexes_with_a_gap_make_an_object() {
        assert_expanded(&[("tags[0]", "a")], json!({"tags": {"0": "a"}}));
        assert_expanded(&[("tags[1]", "a"), ("tags[3]", "b")], json!({"tags": {"1": "a", "3": "b"}}));
        assert_expanded(&[("tags[99999999999]", "a")], json!({"tags": {"99999999999": "a"}}));
    }

    #[test]
    fn invalid_names_are_rejected() {
        for name in ["", ".", ".a", "..a", "a.", "a..b", "a[", "a[b", "a]b[", "[a]", "a[b]c", "a.[b]"] {
            let result = expand(pairs(&[(name, "x")]));
            assert_eq!(result, Err(format!("cannot make sense of the argument name '{name}'")));
        }
        for clash in [["a", "a.b"], ["a.b", "a"], ["a[]", "a.b"], ["a.b", "a[1]"]] {
            assert!(expand(clash.map(|name| (name.to_owned(), "x".to_owned())).to_vec()).is_err(), "{clash:?}");
        }
        assert!(expand(pairs(&[(&"a.".repeat(31), "x"), ("b", "x")])).is_err());
        assert_expanded(&[(&format!("{}b", "a.".repeat(2)), "x")], json!({"a": {"a": {"b": "x"}}}));
        assert!(expand(pairs(&[(&format!("{}b", "a.".repeat(32)), "x")])).is_err());
        assert!(expand(pairs(&[(&format!("a{}", "[]".repeat(40)), "x")])).is_err());
        assert_eq!(expand(vec![("a".to_owned(), String::new()); 1001]), Err("Too many arguments".to_owned()));
    }

    #[test]
    fn values_are_converted_to_the_type_of_their_field() {
        assert_coerced(
            Kind::SERVICES,
            &[("name", "7"), ("port", "8080"), ("retries", "0x10"), ("enabled", "false"), ("tags", "7"), ("path", "")],
            json!({"name": "7", "port": 8080, "retries": 16, "enabled": false, "tags": ["7"], "path": null}),
        );
        assert_coerced(
            Kind::SERVICES,
            &[("port", "many"), ("enabled", "1"), ("colour", "5"), ("tls_verify", "True")],
            json!({"port": "many", "enabled": "1", "colour": "5", "tls_verify": "True"}),
        );
        assert_coerced(Kind::SERVICES, &[("host", "a"), ("host", "b")], json!({"host": ["a", "b"]}));
        assert_coerced(Kind::SERVICES, &[("tags", "")], json!({"tags": null}));
        assert_coerced(Kind::SERVICES, &[("url", "http://a"), ("ttl", "5")], json!({"url": "http://a", "ttl": "5"}));
        assert_coerced(Kind::KEYAUTH_CREDENTIALS, &[("ttl", "5"), ("key", "5")], json!({"ttl": 5, "key": "5"}));
    }

    #[test]
    fn nested_values_are_converted_too() {
        assert_coerced(
            Kind::ROUTES,
            &[("hosts", "a,b"), ("headers.x", "1"), ("headers[y]", "2"), ("service.name", "s"), ("service.port", "80")],
            json!({"hosts": ["a,b"], "headers": {"x": ["1"], "y": ["2"]}, "service": {"name": "s", "port": 80}}),
        );
        assert_coerced(
            Kind::ROUTES,
            &[("sources[1].ip", "i"), ("sources[1].port", "80"), ("sources[2].port", "81")],
            json!({"sources": [{"ip": "i", "port": 80}, {"port": 81}]}),
        );
        assert_coerced(
            Kind::PLUGINS,
            &[
                ("name", "limits"),
                ("config.minute", "0.5"),
                ("config.names", "a"),
                ("config.hide", "true"),
                ("config.redis.host", "1"),
                ("config.redis.port", "1"),
                ("config.redis_port", "2"),
                ("config.lua[my.key]", "return 1"),
            ],
            json!({"name": "limits", "config": {"minute": 0.5, "names": ["a"], "hide": true,
                "redis": {"host": "1", "port": 1}, "redis_port": 2, "lua": {"my.key": "return 1"}}}),
        );
    }

    #[test]
    fn a_config_without_a_plugin_name_uses_the_stored_name() {
        let tree = || Doc::from_iter([("config".to_owned(), json!({"minute": "5"}))]);
        let plugins = Plugins::new([&PLUGIN]);
        assert_eq!(coerce(Kind::PLUGINS, tree(), &plugins, Some("limits"))["config"], json!({"minute": 5}));
        for unknown in [None, Some("none")] {
            assert_eq!(coerce(Kind::PLUGINS, tree(), &plugins, unknown)["config"], json!({"minute": "5"}));
        }
    }

    #[test]
    fn endpoints_without_declared_fields_convert_booleans_only() {
        let tree = json!({"a": "true", "b": ["false", "1"], "c": {"d": "True"}});
        let Value::Object(tree) = tree else { unreachable!() };
        assert_eq!(Value::Object(coerce_booleans(tree)), json!({"a": true, "b": [false, "1"], "c": {"d": "True"}}));
    }

    #[test]
    fn numbers_are_parsed_as_in_lua() {
        let rows = [
            ("80", Some(json!(80))),
            ("-3", Some(json!(-3))),
            ("+3", Some(json!(3))),
            (" 5 ", Some(json!(5))),
            ("0x50", Some(json!(80))),
            ("-0xA", Some(json!(-10))),
            ("1e3", Some(json!(1000.0))),
            (".5", Some(json!(0.5))),
            ("5.", Some(json!(5.0))),
            ("9007199254740991", Some(json!(9_007_199_254_740_991_i64))),
            ("", None),
            ("-", None),
            ("0x", None),
            ("0x-1", None),
            ("nan", None),
            ("inf", None),
            ("1e999", None),
            ("1 2", None),
            ("--1", None),
            ("0xffffffffffffffffff", None),
        ];
        for (text, expected) in rows {
            assert_eq!(number(text), expected, "{text:?}");
        }
    }

    proptest! {
        #[test]
        fn no_form_causes_a_panic(
            form in prop::collection::vec(("[a-c.\\[\\]0-3%5BbD]{0,10}|\\PC{0,8}", "[0-9a-fxe.+-]{0,6}|\\PC{0,4}"), 0..12),
            kind in prop::sample::select(Kind::all().to_vec()),
        ) {
            if let Ok(tree) = expand(form) {
                coerce_booleans(tree.clone());
                let typed = coerce(kind, tree.clone(), &Plugins::new([&PLUGIN]), Some("limits"));
                prop_assert_eq!(typed.len(), tree.len());
            }
        }

        #[test]
        fn every_field_accepts_any_text_and_structure(
            kind in prop::sample::select(Kind::all().to_vec()),
            at in any::<prop::sample::Index>(),
            tail in "(\\.[a-z]{1,3}|\\[[0-3]?\\]){0,3}",
            text in "[0-9a-fxe.+-]{0,6}|true|false|\\PC{0,4}",
        ) {
            let field = at.get(kind.declaration().fields);
            let tree = expand(vec![(format!("{}{tail}", field.name), text)]);
            let typed = tree.map(|tree| coerce(kind, tree, &Plugins::new([&PLUGIN]), Some("limits")));
            prop_assert!(typed.is_ok_and(|typed| typed.contains_key(field.name)));
        }
    }
}
