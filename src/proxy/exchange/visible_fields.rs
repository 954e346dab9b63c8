//! Limits the header fields that plugins and the router see to the first 100 of each message, as Kong's
//! `lua_max_req_headers` and `lua_max_resp_headers` do. Further fields are hidden from them but still proxied.

use http::header::{HeaderMap, HeaderName, HeaderValue};

use crate::http1::response::ResponseHead;

/// Maximum number of visible fields. Repeated fields count one by one, in the position of the first.
pub const VISIBLE_MAX: usize = 100;

/// Returns the visible fields, or `None` if no field is hidden.
pub fn visible_fields(headers: &HeaderMap) -> Option<HeaderMap> {
    (headers.len() > VISIBLE_MAX).then(|| {
        let mut visible = HeaderMap::with_capacity(VISIBLE_MAX);
        for (name, value) in headers.iter().take(VISIBLE_MAX) {
            visible.append(name, value.clone());
        }
        visible
    })
}

/// A field that is hidden from plugins.
struct HiddenField {
    name: HeaderName,
    value: HeaderValue,
    /// Whether an earlier field with the same name is visible.
    has_visible_field: bool,
}

/// Calls `run` while the hidden fields are missing from a head.
pub fn with_visible_fields<T>(head: &mut ResponseHead, run: impl FnOnce(&mut ResponseHead) -> T) -> T {
    let hidden = (head.fields().count() > VISIBLE_MAX).then(|| take_hidden(head.header_map()));
    let result = run(head);
    if let Some(hidden) = hidden {
        restore_hidden(head.header_map(), hidden);
    }
    result
}

/// Removes the hidden fields from the map and returns them.
fn take_hidden(headers: &mut HeaderMap) -> Vec<HiddenField> {
    let Some(visible) = visible_fields(headers) else { return Vec::new() };
    let all = std::mem::replace(headers, visible);
    let hidden = all.iter().skip(VISIBLE_MAX);
    let hidden = hidden.map(|(name, value)| HiddenField {
        name: name.clone(),
        value: value.clone(),
        has_visible_field: headers.contains_key(name),
    });
    hidden.collect()
}

/// Restores the hidden fields, except those whose name was added or removed by a plugin meanwhile.
fn restore_hidden(headers: &mut HeaderMap, hidden: Vec<HiddenField>) {
    let is_unchanged = |field: &HiddenField| headers.contains_key(&field.name) == field.has_visible_field;
    let unchanged: Vec<_> = hidden.into_iter().filter(is_unchanged).collect();
    for field in unchanged {
        headers.append(field.name, field.value);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn field(number: usize) -> (HeaderName, HeaderValue) {
        (HeaderName::try_from(format!("x-{number}")).unwrap(), HeaderValue::from(number))
    }

    #[test]
    fn first_hundred_fields_are_visible_and_all_are_restored() {
        for (length, visible, hidden) in [(0, 0, 0), (99, 99, 0), (100, 100, 0), (101, 100, 1), (1_000, 100, 900)] {
            let all: HeaderMap = (0..length).map(field).collect();
            let mut headers = all.clone();
            let rest = take_hidden(&mut headers);
            assert_eq!((headers.len(), rest.len()), (visible, hidden));
            assert_eq!((headers.contains_key("x-99"), headers.contains_key("x-100")), (length > 99, false));
            restore_hidden(&mut headers, rest);
            assert_eq!(headers, all);
        }
    }

    #[test]
    fn hidden_fields_do_not_undo_changes_by_plugins() {
        let mut headers: HeaderMap = (0..100).map(field).collect();
        headers.append("x-set", "old".parse().unwrap());
        headers.append("x-99", "again".parse().unwrap());
        let hidden = take_hidden(&mut headers);
        headers.insert("x-set", "new".parse().unwrap());
        headers.remove("x-99");
        restore_hidden(&mut headers, hidden);
        assert_eq!((headers["x-set"].to_str().unwrap(), headers.get("x-99")), ("new", None));
    }
}
