//! The field `url` of a service's form. It is not stored, but fills in the fields for the parts of the URL.

use tidegate_entity::declare::Replacement;
use tidegate_entity::descriptions::of_kind;
use tidegate_entity::{Doc, Kind};

use crate::console::pages::config::form::entries::{FormEntries, text_of};
use crate::console::pages::config::form::model::{FormControl, FormField, ScalarType};

const URL: &str = "url";

pub(crate) fn field() -> FormField {
    let control = FormControl::Text { scalar: ScalarType::String, is_long: false };
    FormField { description: of_kind(Kind::SERVICES.name, URL), ..FormField::plain(URL, control) }
}

/// Replaces a URL in `url`, or one that was typed into `host`, by the entries for its parts.
pub(crate) fn expand(entries: &mut FormEntries) {
    let in_host = Some(entries.text("host")).filter(|host| host.contains("://"));
    let typed = Some(entries.text(URL).trim()).filter(|url| !url.is_empty()).or(in_host).map(completed);
    let shorthand = Kind::SERVICES.declaration().shorthands.iter().find(|shorthand| shorthand.name == URL);
    let (Some(url), Some(Replacement::Expand(split))) = (typed, shorthand.map(|it| &it.replacement)) else { return };
    let mut members = Doc::new();
    split(&url.into(), &mut members);
    let parts = FormEntries::of_pairs(members.iter().map(|(name, value)| (name, text_of(value))));
    members.keys().map(String::as_str).chain([URL]).for_each(|name| entries.reset(name, &parts));
}

/// Adds `http://` to a URL without a scheme, whose host would otherwise be read as a path or a scheme.
pub(crate) fn completed(url: &str) -> String {
    if url.contains("://") { url.trim().to_owned() } else { format!("http://{}", url.trim()) }
}
