//! The paths of a document, and the operations of a path.

use http::Method;

use crate::document::part::{DocumentObject, DocumentPart, OpenapiVersion};

/// Maximum number of operations in a document.
const OPERATIONS_MAX: usize = 20_000;
const METHODS: [&str; 8] = ["get", "put", "post", "delete", "options", "head", "patch", "trace"];

/// A member of `paths`.
pub(crate) struct DescribedPath<'d> {
    /// The template as written, which begins with a slash.
    pub path: &'d str,
    pub object: DocumentObject<'d>,
    pub operations: Vec<(Method, DocumentPart<'d>)>,
}

/// Calls `visit` with each path. Fails if the document has no operation, or too many.
pub(crate) fn for_each_path<'d>(
    paths: &DocumentObject<'d>,
    mut visit: impl FnMut(DescribedPath<'d>) -> Result<(), String>,
) -> Result<(), String> {
    let mut count = 0;
    for (path, part) in paths.members.iter().filter(|(name, _)| !name.starts_with("x-")) {
        if !part.bounded(path)?.starts_with('/') {
            return Err(part.error(format!("a path must begin with a slash: write '/{path}'")));
        }
        let object = part.object()?;
        let operations = operations(&object, part.document.version)?;
        count += operations.len();
        if count > OPERATIONS_MAX {
            return Err(part.error(format!("the document has more than {OPERATIONS_MAX} operations: split it")));
        }
        visit(DescribedPath { path, object, operations })?;
    }
    if count == 0 {
        return Err("at #/paths: the document has no operations: describe at least one".to_owned());
    }
    Ok(())
}

fn operations<'d>(
    path: &DocumentObject<'d>,
    version: OpenapiVersion,
) -> Result<Vec<(Method, DocumentPart<'d>)>, String> {
    let has_any_method = version >= OpenapiVersion::V3_2;
    let is_method = |name: &str| METHODS.contains(&name) || (has_any_method && name == "query");
    let fixed = path.members.iter().filter(|(name, _)| is_method(name));
    let mut named = Vec::from_iter(fixed.map(|(name, part)| (name.to_ascii_uppercase(), part.clone())));

    if has_any_method {
        for (name, part) in path.object("additionalOperations")?.members {
            let lower_case = name.to_ascii_lowercase();
            if is_method(&lower_case) {
                return Err(part.error(format!("move this operation to the field '{lower_case}' of its path")));
            }
            named.push((name.to_owned(), part));
        }
    }

    let parse = |(name, part): (String, DocumentPart<'d>)| match name.parse() {
        Ok(method) => Ok((method, part)),
        Err(_) => Err(part.error(format!("'{name}' is no HTTP method: write one word, such as LINK"))),
    };
    named.into_iter().map(parse).collect()
}
