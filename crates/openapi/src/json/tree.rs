//! A JSON text that was read, and the values in it.

use std::borrow::Cow;

use serde_json::Value;

pub(crate) struct JsonTree<'t> {
    /// The text, followed by the strings that have escapes in it, without those.
    pub(super) text: Cow<'t, str>,
    /// One for each value and each name, in the order of the text.
    pub(super) tokens: Vec<JsonToken>,
}

#[derive(Clone, Copy)]
pub(super) struct JsonToken {
    pub kind: JsonKind,
    /// Offset in bytes of a string's content or of a number.
    pub start: u32,
    /// Length in bytes of a string or a number, or the number of elements or members.
    pub len: u32,
    /// Position of the first token that is not part of this value.
    pub next: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JsonKind {
    Null,
    False,
    True,
    /// A number without a fraction and an exponent.
    Integer,
    Number,
    String,
    Array,
    Object,
}

/// A value or a name in a `JsonTree`.
#[derive(Clone, Copy)]
pub(crate) struct JsonNode<'a> {
    tree: &'a JsonTree<'a>,
    position: usize,
}

#[derive(Clone)]
pub(crate) struct JsonElements<'a> {
    next: JsonNode<'a>,
    end: usize,
}

/// Yields the names and the values of an object.
#[derive(Clone)]
pub(crate) struct JsonMembers<'a>(JsonElements<'a>);

impl<'t> JsonTree<'t> {
    /// Returns a tree whose root is this string.
    pub(crate) fn of_string(text: &'t str) -> Self {
        let token = JsonToken { kind: JsonKind::String, start: 0, len: text.len() as u32, next: 1 };
        Self { text: text.into(), tokens: vec![token] }
    }

    pub(crate) fn root(&self) -> JsonNode<'_> {
        self.at(0)
    }

    /// The inverse of `JsonNode::position`.
    pub(crate) fn at(&self, position: usize) -> JsonNode<'_> {
        JsonNode { tree: self, position }
    }
}

impl<'a> JsonNode<'a> {
    #[inline(always)]
    pub(crate) fn kind(self) -> JsonKind {
        self.token().kind
    }

    /// Returns a number that no other node of the tree has.
    #[inline(always)]
    pub(crate) fn position(self) -> usize {
        self.position
    }

    /// Returns a number that no other living node has.
    #[inline(always)]
    pub(crate) fn address(self) -> usize {
        self.tree.tokens.as_ptr().wrapping_add(self.position).addr()
    }

    /// Returns the number of bytes of a string or a number, or of the elements or members of an array or an object.
    #[inline(always)]
    pub(crate) fn len(self) -> usize {
        self.token().len as usize
    }

    /// Returns the number of values and names in this value, with itself.
    pub(crate) fn size(self) -> usize {
        self.token().next as usize - self.position
    }

    pub(crate) fn is_null(self) -> bool {
        self.kind() == JsonKind::Null
    }

    pub(crate) fn is_true(self) -> bool {
        self.kind() == JsonKind::True
    }

    pub(crate) fn is_array(self) -> bool {
        self.kind() == JsonKind::Array
    }

    pub(crate) fn is_object(self) -> bool {
        self.kind() == JsonKind::Object
    }

    #[inline(always)]
    pub(crate) fn as_str(self) -> Option<&'a str> {
        (self.kind() == JsonKind::String).then(|| self.text())
    }

    /// Returns a number as it is written.
    #[inline(always)]
    pub(crate) fn as_numeral(self) -> Option<&'a str> {
        matches!(self.kind(), JsonKind::Integer | JsonKind::Number).then(|| self.text())
    }

    /// Returns the elements of an array. Other values have none.
    #[inline(always)]
    pub(crate) fn elements(self) -> JsonElements<'a> {
        self.children(JsonKind::Array)
    }

    /// Returns the members of an object. Other values have none.
    #[inline(always)]
    pub(crate) fn members(self) -> JsonMembers<'a> {
        JsonMembers(self.children(JsonKind::Object))
    }

    /// Returns the names of an object, as nodes.
    pub(crate) fn names(self) -> impl Iterator<Item = Self> {
        self.children(JsonKind::Object).step_by(2)
    }

    /// Returns a member of an object. Takes time in proportion to the number of members.
    #[inline(always)]
    pub(crate) fn get(self, name: &str) -> Option<Self> {
        let mut children = self.children(JsonKind::Object);
        loop {
            let (found, value) = (children.next()?, children.next()?);
            if found.len() == name.len() && found.text() == name {
                return Some(value);
            }
        }
    }

    pub(crate) fn to_value(self) -> Value {
        match self.kind() {
            JsonKind::Null => Value::Null,
            JsonKind::False | JsonKind::True => self.is_true().into(),
            JsonKind::Integer | JsonKind::Number => self.text().parse().map_or(Value::Null, Value::Number),
            JsonKind::String => self.text().into(),
            JsonKind::Array => self.elements().map(Self::to_value).collect(),
            JsonKind::Object => self.members().map(|(name, value)| (name, value.to_value())).collect(),
        }
    }

    /// Appends the value as compact JSON, without the members at any depth whose names `is_left_out`.
    pub(crate) fn write(self, out: &mut String, is_left_out: &dyn Fn(&str) -> bool) {
        match self.kind() {
            JsonKind::Array => {
                out.push('[');
                for (at, element) in self.elements().enumerate() {
                    out.push_str(if at > 0 { "," } else { "" });
                    element.write(out, is_left_out);
                }
                out.push(']');
            }
            JsonKind::Object => {
                out.push('{');
                for (at, (name, value)) in self.members().filter(|(name, _)| !is_left_out(name)).enumerate() {
                    out.extend([if at > 0 { "," } else { "" }, &Value::from(name).to_string(), ":"]);
                    value.write(out, is_left_out);
                }
                out.push('}');
            }
            JsonKind::Integer | JsonKind::Number => out.push_str(self.text()),
            JsonKind::Null | JsonKind::False | JsonKind::True | JsonKind::String => {
                out.push_str(&self.to_value().to_string());
            }
        }
    }

    /// Returns the JSON pointer from the root to this value, such as `#/paths/~1pets`. It is searched, so this is for
    /// errors.
    pub(crate) fn pointer(self) -> String {
        let is_inside = |node: Self| (node.position..node.position + node.size()).contains(&self.position);
        let mut pointer = "#".to_owned();
        let mut outer = self.tree.root();
        loop {
            let member = outer.members().find(|(_, value)| is_inside(*value));
            let member = member.map(|(name, value)| (escaped_name(name), value));
            let element = outer.elements().enumerate().find(|(_, element)| is_inside(*element));
            let Some((step, inner)) = member.or(element.map(|(at, it)| (at.to_string(), it))) else { return pointer };
            pointer.extend(["/", &step]);
            outer = inner;
        }
    }

    #[inline(always)]
    fn token(self) -> JsonToken {
        self.tree.tokens[self.position]
    }

    #[inline(always)]
    fn text(self) -> &'a str {
        let JsonToken { start, len, .. } = self.token();
        &self.tree.text[start as usize..start as usize + len as usize]
    }

    #[inline(always)]
    fn children(self, kind: JsonKind) -> JsonElements<'a> {
        let token = self.token();
        let end = if token.kind == kind { token.next as usize } else { 0 };
        JsonElements { next: Self { tree: self.tree, position: self.position + 1 }, end }
    }
}

impl<'a> Iterator for JsonElements<'a> {
    type Item = JsonNode<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        let node = self.next;
        if node.position >= self.end {
            return None;
        }
        self.next.position = node.token().next as usize;
        Some(node)
    }
}

impl<'a> Iterator for JsonMembers<'a> {
    type Item = (&'a str, JsonNode<'a>);

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        let name = self.0.next;
        if name.position >= self.0.end {
            return None;
        }
        let value = JsonNode { tree: name.tree, position: name.position + 1 };
        self.0.next.position = value.token().next as usize;
        Some((name.text(), value))
    }
}

/// Returns a name as a step of a JSON pointer.
pub(crate) fn escaped_name(name: &str) -> String {
    name.replace('~', "~0").replace('/', "~1")
}
