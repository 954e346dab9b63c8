//! The components that the pages share. `assets/console.css` has their styles.

pub(super) mod chart;
pub(super) mod units;

use maud::{Html, ToHtml, html};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::answers::shared::NamedEntity;

/// Number of characters from which the style sheet may shorten a name.
const SHORT_NAME_LEN: usize = 16;
/// Characters that are percent-encoded in a segment of a path.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// How a state is to be judged. Each tone has a symbol as well as a colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tone {
    Good,
    Warn,
    Bad,
    Neutral,
}

impl Tone {
    pub(crate) fn class(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Warn => "warn",
            Self::Bad => "bad",
            Self::Neutral => "neutral",
        }
    }
}

pub(crate) fn badge(tone: Tone, text: &str) -> Html {
    html! { span.badge.(tone.class()) { (text) } }
}

pub(crate) fn notice(tone: Tone, content: impl ToHtml) -> Html {
    html! { div.notice.(tone.class()) { div { (content) } } }
}

pub(crate) fn card(title: &str, content: Html) -> Html {
    html! { section.card { h2 { (title) } (content) } }
}

/// Returns a table that scrolls sideways if it is too wide. A column whose name begins with `>` has numbers.
pub(crate) fn table(label: &str, columns: &[&str], rows: Html) -> Html {
    html! {
        div.scroll role="group" aria-label=(label) tabindex="0" {
            table {
                thead { tr {
                    @for column in columns {
                        th.num[column.starts_with('>')] scope="col" { (column.trim_start_matches('>')) }
                    }
                } }
                tbody { (rows) }
            }
        }
    }
}

/// Returns what stands in place of an empty list.
pub(crate) fn empty(title: &str, next_step: Html) -> Html {
    html! { div.empty { strong { (title) } div { (next_step) } } }
}

/// Returns a name that a user has chosen, on one line. It cannot change the direction of the text around it.
pub(crate) fn name(text: &str) -> Html {
    let text = visible(text);
    html! { bdi.name title=[(text.len() > SHORT_NAME_LEN).then_some(&text)] { (text) } }
}

/// Returns the name of an entity, or else its id.
pub(crate) fn entity_name(entity: &NamedEntity) -> Html {
    name(entity.name.as_deref().unwrap_or(&entity.id.to_string()))
}

/// As `name`, for a text that is shown whole.
pub(crate) fn text(text: &str) -> Html {
    html! { bdi.text { (visible(text)) } }
}

/// Returns the condition of a plugin, with its line breaks.
pub(crate) fn condition(condition: &str) -> Html {
    html! { code.condition { (text(condition.trim())) } }
}

/// Returns a text that is meant to be pasted elsewhere, with a button that copies it. `what` names it for screen readers.
pub(crate) fn copyable(id: &str, what: &str, value: &str) -> Html {
    html! { div.copyable { pre id=(id) { (text(value)) } (copy_button(what, value)) } }
}

/// Returns a button that the script shows.
pub(crate) fn copy_button(what: &str, value: &str) -> Html {
    html! {
        button.small type="button" data-copy=(value) hidden {
            span aria-live="polite" { "Copy" } span.visually-hidden { " " (visible(what)) }
        }
    }
}

/// Turns a message of the Admin API into a sentence.
pub(crate) fn sentence(message: &str) -> String {
    let mut characters = message.trim_end_matches('.').chars();
    characters.next().into_iter().flat_map(char::to_uppercase).chain(characters).chain(['.']).collect()
}

/// Spells out control characters, and the invisible ones that make a text look like another.
pub(crate) fn visible(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        let is_hidden = matches!(
            character,
            '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}'
        );
        if is_hidden || (character.is_control() && !matches!(character, '\n' | '\t')) {
            shown.push_str(&format!("<U+{:04X}>", u32::from(character)));
        } else {
            shown.push(character);
        }
    }
    shown
}

/// Returns a point in time in UTC. The script shows it in the zone of the browser.
pub(crate) fn time(unix_ms: u64) -> Html {
    let at = i64::try_from(unix_ms / 1000).ok().and_then(|seconds| jiff::Timestamp::from_second(seconds).ok());
    html! { @if let Some(at) = at { time datetime=(at) { (at.strftime("%Y-%m-%d %H:%M:%S UTC")) } } }
}

/// Returns a large figure, for a `div.stats`.
pub(crate) fn stat(label: &str, value: impl ToHtml, detail: impl ToHtml) -> Html {
    html! { div.stat { span.label { (label) } strong { (value) } span.detail { (detail) } } }
}

/// Returns links between the variants of a page: text, address, and whether it is the current one.
pub(crate) fn tabs(label: &str, items: &[(&str, String, bool)]) -> Html {
    html! {
        nav.tabs aria-label=(label) {
            @for (text, href, is_current) in items {
                a href=(href) aria-current=[is_current.then_some("true")] { (text) }
            }
        }
    }
}

/// Returns a warning if an answer of the Admin API lacks the figures of some nodes.
pub(crate) fn missing_nodes(nodes: &[String]) -> Html {
    let sentence = html! { "The figures lack these nodes, which did not answer: " (text(&nodes.join(", "))) "." };
    html! { @if !nodes.is_empty() { (notice(Tone::Warn, sentence)) } }
}

/// Encodes a key as a segment of a path.
pub(crate) fn segment(key: &str) -> String {
    utf8_percent_encode(key, ESCAPED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stay_text() {
        assert_eq!(name("<script>").into_string(), r#"<bdi class="name">&lt;script&gt;</bdi>"#);
        assert_eq!(visible("a\u{202e}b\u{0}שלום"), "a<U+202E>b<U+0000>שלום");
    }
}
