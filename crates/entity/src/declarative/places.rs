//! Finds the lines and names of the invalid parts of a document, for the report in the terminal.

use std::collections::HashMap;

use serde_json::Value;
use serde_saphyr::granit_parser::{Event, Parser};

use crate::doc::Doc;

/// Members that name an entity for a person, in the order of preference. Secrets are not among them.
pub(super) const NAME_FIELDS: [&str; 4] = ["instance_name", "name", "username", "target"];

/// Where the parts of a document are that have errors. The key is a path such as `/services/0/host`.
#[derive(Default)]
pub(super) struct Places(HashMap<String, DocumentPlace>);

pub(super) struct DocumentPlace {
    /// Counted from 1.
    pub line: usize,
    /// For an entity: the value of one of its `NAME_FIELDS`.
    pub name: Option<String>,
}

/// An object or list that the parser is in.
struct Level<'e> {
    /// The path, and the errors below it. `None` if there are none.
    errors: Option<(String, Errors<'e>)>,
    next: Next,
}

#[derive(Clone, Copy)]
enum Errors<'e> {
    OfDocument(&'e Doc),
    Below(&'e Value),
}

/// What the next node of an object or list is.
enum Next {
    Key,
    /// The value of the key in this line.
    Value(String, usize),
    Element(usize),
}

/// Returns the segment of a path for a member. It has no slash, so that the slashes of a path count its levels.
pub(super) fn path_step(name: &str) -> String {
    name.replace('/', "~1")
}

impl Places {
    /// Finds the parts of `text`, which is YAML or JSON, that the tree `errors` names. Ends at a syntax error.
    pub(super) fn find(text: &str, errors: &Doc) -> Self {
        let mut places = Self::default();
        let mut levels = Vec::<Level<'_>>::new();
        for (event, span) in Parser::new_from_str(text).map_while(Result::ok) {
            let (scalar, inside) = match &event {
                Event::Scalar(text, ..) => (Some(&**text), None),
                Event::Alias(_) => (None, None),
                Event::MappingStart(..) => (None, Some(Next::Key)),
                Event::SequenceStart(..) => (None, Some(Next::Element(0))),
                Event::MappingEnd | Event::SequenceEnd => {
                    levels.pop();
                    continue;
                }
                _ => continue,
            };
            let errors = match levels.last_mut() {
                Some(level) => places.visit(level, scalar, span.start.line()),
                None => Some((String::new(), Errors::OfDocument(errors))),
            };
            levels.extend(inside.map(|next| Level { errors, next }));
        }
        places
    }

    pub(super) fn at(&self, path: &str) -> Option<&DocumentPlace> {
        self.0.get(path)
    }

    /// Handles a node that begins in `line`. Returns its path and its errors, if it has any.
    fn visit<'e>(&mut self, level: &mut Level<'e>, scalar: Option<&str>, line: usize) -> Option<(String, Errors<'e>)> {
        let (step, line) = match std::mem::replace(&mut level.next, Next::Key) {
            Next::Key => {
                level.next = Next::Value(scalar.unwrap_or_default().to_owned(), line);
                return None;
            }
            Next::Value(key, line) => (key, line),
            Next::Element(index) => {
                level.next = Next::Element(index + 1);
                (index.to_string(), line)
            }
        };
        let (path, errors) = level.errors.as_ref()?;
        if let Some(place) = self.0.get_mut(path).filter(|_| NAME_FIELDS.contains(&step.as_str())) {
            place.name = place.name.take().or(scalar.map(str::to_owned));
        }
        let below = match errors {
            Errors::OfDocument(errors) => errors.get(&step),
            Errors::Below(Value::Array(elements)) => elements.get(step.parse::<usize>().ok()?),
            Errors::Below(errors) => errors.get(&step),
        };
        let below = below.filter(|below| !below.is_null())?;
        let path = format!("{path}/{}", path_step(&step));
        self.0.insert(path.clone(), DocumentPlace { line, name: None });
        Some((path, Errors::Below(below)))
    }
}
