//! Templates in the config: `id-$(headers["x-id"] or "none")`.
//!
//! The text in `$(…)` is a Lua expression over `headers`, `query_params`, `uri_captures` and `shared`, and the function
//! `type`. The usual expressions are evaluated without Lua (`FieldExpression`). As in Kong, an expression with a syntax
//! error in a header or a path is accepted, and fails each request.

use std::borrow::Cow;

use percent_encoding::percent_decode;
use tidegate_lua as lua;
use tidegate_lua::call::LuaCall;
use tidegate_lua::chunk::LuaChunk;

use crate::transform::request_transformer::field_expression::FieldExpression;

/// A template, split at its expressions.
#[derive(Debug)]
pub(super) struct Template {
    /// The text before each expression, and after the last one.
    texts: Box<[Box<str>]>,
    expressions: Box<[Expression]>,
}

#[derive(Debug)]
enum Expression {
    Field(FieldExpression),
    Lua(LuaChunk),
}

impl Expression {
    fn new(code: &str) -> Self {
        let lua = || Self::Lua(LuaChunk::template(format!("return ({code})")));
        FieldExpression::parse(code).map_or_else(lua, Self::Field)
    }

    fn render(&self, call: &mut LuaCall<'_, '_>) -> Result<Vec<u8>, String> {
        match self {
            Self::Field(field) => Ok(field.render(call.exchange)),
            Self::Lua(chunk) => lua::render(chunk, call),
        }
    }
}

impl Template {
    pub(super) fn new(template: &str) -> Self {
        let mut texts = Vec::new();
        let mut parsed = Vec::new();
        let mut rest_at = 0;
        for (start, end) in expressions(template) {
            texts.push(template[rest_at..start].into());
            rest_at = end + ")".len();
            parsed.push(Expression::new(&template[start + "$(".len()..end]));
        }
        texts.push(template[rest_at..].into());
        Self { texts: texts.into(), expressions: parsed.into() }
    }

    /// Returns the text of a template without expressions.
    pub(super) fn fixed_text(&self) -> Option<&str> {
        self.texts.first().filter(|_| self.expressions.is_empty()).map(|text| &**text)
    }

    /// Whether the values of the expressions have put a segment `..` into a path that this template has rendered.
    pub(super) fn adds_parent_segment(&self, path: &[u8]) -> bool {
        !self.expressions.is_empty() && parent_segments(path) > parent_segments(self.texts.join("x").as_bytes())
    }

    /// Whether an expression needs Lua.
    pub(super) fn uses_lua(&self) -> bool {
        self.expressions.iter().any(|expression| matches!(expression, Expression::Lua(_)))
    }

    /// Returns the text for one request. The error is the reason, for the log.
    pub(super) fn render(&self, call: &mut LuaCall<'_, '_>) -> Result<Vec<u8>, String> {
        let mut rendered = Vec::new();
        for (position, text) in self.texts.iter().enumerate() {
            rendered.extend_from_slice(text.as_bytes());
            if let Some(expression) = self.expressions.get(position) {
                rendered.extend(expression.render(call)?);
            }
        }
        Ok(rendered)
    }
}

/// The values of a list of templates.
pub(super) enum TemplateValues<T> {
    /// No template has an expression, so the values are the same for all requests.
    Fixed(Box<[T]>),
    /// The templates are rendered for each request, and `parse` converts the text.
    Rendered { templates: Box<[Template]>, parse: fn(&[u8]) -> Result<T, String> },
}

impl<T: Clone> TemplateValues<T> {
    pub(super) fn new(templates: Vec<Template>, parse: fn(&[u8]) -> Result<T, String>) -> Result<Self, String> {
        let fixed: Option<Vec<&str>> = templates.iter().map(Template::fixed_text).collect();
        let Some(fixed) = fixed else { return Ok(Self::Rendered { templates: templates.into(), parse }) };
        fixed.into_iter().map(|text| parse(text.as_bytes())).collect::<Result<_, _>>().map(Self::Fixed)
    }

    /// Whether an expression needs Lua.
    pub(super) fn uses_lua(&self) -> bool {
        match self {
            Self::Fixed(_) => false,
            Self::Rendered { templates, .. } => templates.iter().any(Template::uses_lua),
        }
    }

    /// Returns the values for one request, in the order of the templates.
    pub(super) fn render(&self, call: &mut LuaCall<'_, '_>) -> Result<Cow<'_, [T]>, String> {
        match self {
            Self::Fixed(values) => Ok(Cow::Borrowed(values)),
            Self::Rendered { templates, parse } => {
                let values = templates.iter().map(|template| parse(&template.render(call)?));
                values.collect::<Result<Vec<T>, _>>().map(Cow::Owned)
            }
        }
    }
}

/// Returns the number of segments of a path that a service may read as `..`.
fn parent_segments(path: &[u8]) -> usize {
    let decoded = Cow::from(percent_decode(path));
    decoded
        .split(|byte| b"/\\".contains(byte))
        .filter(|segment| matches!(segment, [b'.', b'.'] | [b'.', b'.', b';', ..]))
        .count()
}

/// Whether an expression of a template is more than a field of the request.
pub(super) fn needs_lua(template: &str) -> bool {
    expressions(template)
        .into_iter()
        .any(|(start, end)| FieldExpression::parse(&template[start + "$(".len()..end]).is_none())
}

/// Returns the first syntax error in the expressions of a template, in LuaJIT's words.
pub(super) fn syntax_error(template: &str) -> Option<String> {
    let needs_lua =
        |(start, end): &(usize, usize)| FieldExpression::parse(&template[start + "$(".len()..*end]).is_none();
    expressions(template).into_iter().filter(needs_lua).find_map(|(start, end)| {
        let code = format!("return tostring{}", &template[start + "$".len()..end + ")".len()]);
        lua::check_syntax(&code, "TMP").err()
    })
}

/// Returns the positions of the `$` and the closing parenthesis of each expression, without expressions inside others.
/// As in Kong, `$(` without the closing parenthesis is ordinary text.
fn expressions(template: &str) -> Vec<(usize, usize)> {
    let mut open = Vec::new();
    let mut found: Vec<(usize, usize)> = Vec::new();
    for (at, byte) in template.bytes().enumerate() {
        match byte {
            b'(' => open.push(at),
            b')' => {
                let start = open.pop().filter(|start| template[..*start].ends_with('$'));
                if let Some(start) = start.map(|start| start - "$".len()) {
                    while found.last().is_some_and(|(inner, _)| *inner > start) {
                        found.pop();
                    }
                    found.push((start, at));
                }
            }
            _ => {}
        }
    }
    found
}
