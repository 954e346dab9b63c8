//! Query arguments of lists: page size and offset, tag filter, and lookup by a unique field.

use tidegate_admin_http::query::{QueryArguments, encode_offset, link};
use tidegate_entity::Kind;
use tidegate_entity::catalog::TagFilter;
use tidegate_entity::declare::check;
use tidegate_entity::declare::{Field, FieldType};
use tidegate_entity::validate::rejection::Rejection;
use uuid::Uuid;

/// Maximum number of tags in a tag filter, as in Kong.
const TAGS_MAX: usize = 5;

/// Validated query arguments of a list request.
#[derive(Debug)]
pub(crate) struct PageRequest {
    /// The page begins after the entity with this id; `None` for the first page.
    pub after: Option<Uuid>,
    pub size: usize,
    pub tags: Option<TagFilter>,
    /// The arguments `tags` and `size` as the client sent them, for the link to the next page.
    tags_text: Option<String>,
    size_text: Option<String>,
}

/// The JSON fields `offset` and `next` of a page: the encoded position of the next page, and its path with query.
pub(crate) type NextPage = (String, String);

impl PageRequest {
    pub(crate) fn parse(kind: Kind, query: &QueryArguments) -> Result<Self, Rejection> {
        let size = query.size()?;
        let after = query.offset::<[Uuid; 1]>()?.map(|[id]| id);
        let tags = tag_filter(kind, query)?;
        let text = |name| query.first(name).map(str::to_owned);
        Ok(Self { after, size, tags, tags_text: text("tags"), size_text: text("size") })
    }

    /// Returns the link to the next page of a top-level list, or `None` if `last` is `None`. `last` is the id of the
    /// last entity on this page.
    pub(crate) fn next(&self, path: &str, last: Option<Uuid>) -> Option<NextPage> {
        let offset = encode_offset(&[last?]);
        let tags = self.tags.as_ref().and(self.tags_text.as_deref());
        let next = link(path, &[("offset", Some(&offset)), ("tags", tags), ("size", self.size_text.as_deref())]);
        Some((offset, next))
    }
}

/// Returns the link to the next page of a nested list, such as `/services/{service}/routes`. As in Kong, it contains
/// only `offset`, not `size` or `tags`.
pub(crate) fn next_of_children(path: &str, last: Option<Uuid>) -> Option<NextPage> {
    let offset = encode_offset(&[last?]);
    let next = link(path, &[("offset", Some(&offset))]);
    Some((offset, next))
}

/// Returns the size of the requested page and the position of its first entity, for lists whose offset is a number.
pub(crate) fn numbered_page(kind: Kind, query: &QueryArguments) -> Result<(usize, usize), Rejection> {
    tag_filter(kind, query)?;
    let Some(text) = query.first("offset") else { return Ok((query.size()?, 0)) };
    let invalid = |_| Rejection::InvalidOffset { offset: text.to_owned(), why: "expected a number".to_owned() };
    Ok((query.size()?, text.parse().map_err(invalid)?))
}

/// Returns the link to the page of a nested list that begins at the position `first`.
pub(crate) fn next_numbered_page(path: &str, first: usize) -> NextPage {
    let offset = first.to_string();
    let next = link(path, &[("offset", Some(&offset))]);
    (offset, next)
}

/// Returns the unique field and the value by which the query selects a single entity, for example `?custom_id=x`.
/// `None`: the request is for a normal page.
pub(crate) fn lookup(kind: Kind, query: &QueryArguments) -> Option<(&'static str, &str)> {
    let fields: &'static [&'static str] = kind.lookup;
    fields.iter().find_map(|field| Some((*field, query.first(field)?)))
}

/// Returns the declaration of the elements of `tags`, or `None` if the kind has no tags.
pub(crate) fn tag_field(kind: Kind) -> Option<&'static Field> {
    match kind.field("tags")?.field_type {
        FieldType::Set(element) | FieldType::Array(element) => Some(element),
        _ => None,
    }
}

/// Returns the filter in the argument `tags`. `None` if there is none, or if the kind has no tags.
fn tag_filter(kind: Kind, query: &QueryArguments) -> Result<Option<TagFilter>, Rejection> {
    let Some((field, text)) = tag_field(kind).zip(query.first("tags")) else { return Ok(None) };
    if query.is_damaged("tags") {
        return Err(Rejection::InvalidOptions(vec![("tags", "invalid filter syntax: expected UTF-8".to_owned())]));
    }
    parse_tags(text, field).map(Some)
}

/// Parses a tag filter: `a,b` selects entities with all of the tags, `a/b` those with any of them.
fn parse_tags(text: &str, element: &Field) -> Result<TagFilter, Rejection> {
    let reject = |reason: &str| Err(Rejection::InvalidOptions(vec![("tags", reason.to_owned())]));
    if text.is_empty() {
        return reject("cannot be null");
    }
    let all = text.contains(',');
    let any = text.contains('/');
    let tags: Vec<String> = text.split([',', '/']).map(str::to_owned).collect();
    let is_tag = |tag: &String| check::all(element, &tag.as_str().into()).is_ok();
    if (all && any) || !tags.iter().all(is_tag) {
        return reject("invalid filter syntax");
    }
    if tags.len() > TAGS_MAX {
        return reject("cannot query more than 5 tags");
    }
    Ok(if any { TagFilter::Any(tags) } else { TagFilter::All(tags) })
}

#[cfg(test)]
mod tests {
    use tidegate_entity::declare::Check;

    use super::*;

    static TAG: Field = Field::string("tag").checks(&[Check::LenMin(1)]);

    fn check(text: &str, expected: Result<&str, &str>) {
        let got = parse_tags(text, &TAG).map(|tags| format!("{tags:?}"));
        let expected =
            expected.map(str::to_owned).map_err(|reason| Rejection::InvalidOptions(vec![("tags", reason.to_owned())]));
        assert_eq!(got, expected, "tags={text}");
    }

    #[test]
    fn comma_selects_all_tags_and_slash_any() {
        check("a", Ok(r#"All(["a"])"#));
        check("a,b", Ok(r#"All(["a", "b"])"#));
        check("a/b", Ok(r#"Any(["a", "b"])"#));
        check("corp_ a", Ok(r#"All(["corp_ a"])"#));
    }

    #[test]
    fn invalid_filter_is_rejected() {
        check("a,b/c", Err("invalid filter syntax"));
        check("a,,b", Err("invalid filter syntax"));
        check("", Err("cannot be null"));
        check("a,b,c,d,e", Ok(r#"All(["a", "b", "c", "d", "e"])"#));
        check("a,b,c,d,e,f", Err("cannot query more than 5 tags"));
    }
}
