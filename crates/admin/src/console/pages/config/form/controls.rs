//! Renders the controls of a form. Rows are added and removed by buttons that submit the form, so no script is needed.

use maud::{Html, html};

use crate::console::pages::config::form::entries::{CHECKED, FormEntries, is_within, text_of};
use crate::console::pages::config::form::model::{FormControl, FormField, ScalarType, joined};
use crate::console::pages::config::form::problems::FormProblems;
use crate::console::parts::{self, units};

/// Name of the buttons that add a row. Their value is the name of the list.
pub(crate) const ADD_ROW: &str = "_add";
/// Name of the buttons that remove a row. Their value is the name of the row.
pub(crate) const REMOVE_ROW: &str = "_remove";

/// Maximum number of lines that a text area shows without scrolling.
const AREA_LINES_MAX: usize = 16;

/// A form as it is shown.
pub(crate) struct FormView<'a> {
    pub entries: &'a FormEntries,
    pub problems: &'a FormProblems,
    /// Name of the control that gets the focus.
    pub focus: Option<&'a str>,
}

impl FormView<'_> {
    /// Returns the list of all problems, with links to their controls. It gets the focus.
    pub(crate) fn summary(&self) -> Html {
        html! {
            @if !self.problems.is_empty() {
                section.problems tabindex="-1" autofocus aria-labelledby="problems" {
                    h2 id="problems" { "Nothing was saved" }
                    ul {
                        @for (name, text) in self.problems.iter() {
                            li {
                                @if !name.is_empty() { a href={ "#" (id(name)) } { (spoken(name)) } ": " }
                                (parts::text(text))
                            }
                        }
                    }
                }
            }
        }
    }

    /// Returns the labelled controls of members of the record `name`. The main ones come first. The others, and those
    /// without effect, are in two folds.
    pub(crate) fn members<'m>(&self, name: &str, members: impl IntoIterator<Item = &'m FormField>) -> Html {
        let fields = |members: &[&FormField]| {
            html! { @for member in members { (self.field(member, &joined(name, member.name))) } }
        };
        let (effective, idle): (Vec<_>, Vec<_>) = members.into_iter().partition(|member| member.has_effect);
        let (main, further): (Vec<&FormField>, Vec<&FormField>) =
            effective.iter().copied().partition(|member| member.is_main || member.needs_input());
        html! {
            (fields(&main))
            @if !further.is_empty() {
                details.record.further open[further.iter().any(|member| self.opens_fold(member, &joined(name, member.name)))] {
                    summary { (units::counted(further.len() as u64, "more field")) }
                    (fields(&further))
                }
            }
            @if effective.is_empty() {
                (fields(&idle))
            } @else if !idle.is_empty() {
                details.record.idle open[idle.iter().any(|member| self.is_open(member, &joined(name, member.name)))] {
                    summary { (units::counted(idle.len() as u64, "field")) " without effect" }
                    (fields(&idle))
                }
            }
        }
    }

    /// Whether a part of the form may not be folded away: it has input, needs input, or has a problem or the focus.
    pub(crate) fn is_open(&self, field: &FormField, name: &str) -> bool {
        field.needs_input()
            || !self.entries.shows(field, name, &field.initial())
            || self.problems.any_within(name)
            || self.focus.is_some_and(|focus| is_within(focus, name))
    }

    /// As `is_open`, but a value that the node generates is no input: every stored entity has one.
    fn opens_fold(&self, field: &FormField, name: &str) -> bool {
        if field.is_generated { self.problems.any_within(name) } else { self.is_open(field, name) }
    }

    /// Returns the messages about a control.
    pub(crate) fn errors(&self, name: &str) -> Html {
        let texts = self.problems.at(name);
        html! {
            @if !texts.is_empty() {
                div id={ (id(name)) "-error" } { @for text in texts { p.error { (parts::text(text)) } } }
            }
        }
    }

    fn field(&self, field: &FormField, name: &str) -> Html {
        let title = html! {
            span.mono { (field.name) }
            @if field.needs_input() { " " span.mark { "required" } }
            @if field.deprecation.is_some() { " " span.mark { "deprecated" } }
        };
        let about = html! { p.hint id={ (id(name)) "-hint" } { (sentence(field.description.unwrap_or_default())) } };
        let is_group = matches!(field.control, FormControl::Choices(_));
        match &field.control {
            FormControl::Record(members) if field.is_required => html! {
                details.record id=(id(name)) open[self.is_open(field, name)] {
                    summary { (title) }
                    (about) (self.errors(name)) (self.members(name, members))
                }
            },
            FormControl::Record(members) => html! {
                div.record.optional {
                    label.check { (self.checkbox(name)) span { "Set " (title) } }
                    (about) (self.errors(name))
                    div.members { (self.members(name, members)) }
                }
            },
            FormControl::Rows(_) | FormControl::Pairs(_) => html! {
                div.record role="group" aria-label=(spoken(name)) {
                    div.title { (title) }
                    (about) (self.control(field, name))
                }
            },
            _ => html! {
                div.setting role=[is_group.then_some("group")] aria-label=[is_group.then(|| spoken(name))] {
                    div {
                        @if is_group { div.title { (title) } } @else { label.title for=(id(name)) { (title) } }
                        (about)
                    }
                    div.control { (self.control(field, name)) }
                }
            },
        }
    }

    fn control(&self, field: &FormField, name: &str) -> Html {
        let text = self.entries.text(name);
        let generated = field.is_generated.then_some("Generated if empty");
        html! {
            @match &field.control {
                FormControl::Text { is_long, .. } if *is_long || text.contains('\n') => { (self.area(name, 5, None, false)) }
                FormControl::Text { scalar, .. } => {
                    div.number[matches!(scalar, ScalarType::Number | ScalarType::Seconds)] { (self.input(name, "text", generated, None)) }
                }
                FormControl::Secret { is_long } => { (self.secret(field, name, *is_long, generated)) }
                FormControl::Reference(kind) => { (self.input(name, "text", Some("Name or id"), Some(kind.name))) }
                FormControl::Flag => { (self.checkbox(name)) }
                FormControl::Choice(_, options) => { (self.select(field, name, options)) }
                FormControl::Choices(options) => {
                    div.choices id=(id(name)) {
                        @for option in options {
                            @let is_chosen = self.entries.all(name).contains(option);
                            label.check {
                                input type="checkbox" name=(name) value=(option) checked[is_chosen];
                                (option)
                            }
                        }
                    }
                }
                FormControl::Lines(_, allowed) => {
                    (self.area(name, 2, None, false))
                    p.hint { "One on each line" @if !allowed.is_empty() { ", from: " (allowed.join(", ")) } }
                }
                FormControl::Rows(element) => { (self.rows(element, name, false)) }
                FormControl::Pairs(element) => { (self.rows(element, name, true)) }
                FormControl::Record(members) => { div id=(id(name)) { (self.members(name, members)) } }
            }
            (self.errors(name))
            @if matches!(field.control, FormControl::Text { .. } | FormControl::Choice(..)) {
                @let default = text_of(&field.default);
                @if !default.is_empty() && default != text { p.hint { "Default: " code { (default) } } }
            }
        }
    }

    fn rows(&self, element: &FormField, name: &str, has_keys: bool) -> Html {
        let is_record = matches!(element.control, FormControl::Record(_));
        html! {
            @for (position, row) in (1_usize..).zip(self.entries.rows(name)) {
                @let [key, stored, value] = ["key", "stored", "value"].map(|part| format!("{name}.{row}.{part}"));
                div.entry.wide[is_record] role="group" aria-label={ "Entry " (position) } {
                    input type="hidden" name=(name) value=(row);
                    @if has_keys {
                        div.control {
                            label for=(id(&key)) { "Name" }
                            (self.input(&key, "text", None, None)) (self.errors(&key)) (self.hidden(&stored))
                        }
                    }
                    div.control.value {
                        @if !is_record { label for=(id(&value)) { "Value" } }
                        (self.control(element, &value))
                    }
                    button.small name=(REMOVE_ROW) value={ (name) "." (row) } {
                        "Remove" span.visually-hidden { " entry " (position) " of " (spoken(name)) }
                    }
                }
            }
            button.small id=(id(name)) name=(ADD_ROW) value=(name) autofocus[self.has_focus(name)] {
                "Add an entry" span.visually-hidden { " to " (spoken(name)) }
            }
        }
    }

    fn secret(&self, field: &FormField, name: &str, is_long: bool, generated: Option<&str>) -> Html {
        let stored = joined(name, "stored");
        let remove = joined(name, "remove");
        let text = self.entries.text(name);
        let is_stored = self.entries.has(&stored);
        let placeholder = if is_stored { Some("Leave empty to keep the secret") } else { generated };
        html! {
            @if is_long || text.contains('\n') {
                (self.area(name, if is_stored { 2 } else { 5 }, placeholder, true))
            } @else {
                (self.input(name, if field.hides(&text.into()) { "password" } else { "text" }, placeholder, None))
            }
            (self.hidden(&stored))
            @if is_stored && !field.is_required && !field.is_generated && field.default.is_null() {
                label.check { (self.checkbox(&remove)) "Remove the secret" }
            }
        }
    }

    fn select(&self, field: &FormField, name: &str, options: &[String]) -> Html {
        let text = self.entries.text(name);
        let is_listed = options.iter().any(|option| option == text);
        html! {
            select id=(id(name)) name=(name) aria-invalid=[self.invalid(name)] aria-describedby=[self.notes(name)]
                autofocus[self.has_focus(name)] {
                @if text.is_empty() || (!field.is_required && field.default.is_null()) { option value="" { "not set" } }
                @if !is_listed && !text.is_empty() { option value=(text) selected { (text) } }
                @for option in options { option value=(option) selected[option == text] { (option) } }
            }
        }
    }

    /// `suggestions`: id of a `datalist`. Only secrets have `autocomplete`, with which browsers and the script keep no entry.
    fn input(&self, name: &str, input_type: &str, placeholder: Option<&str>, suggestions: Option<&str>) -> Html {
        html! {
            input type=(input_type) id=(id(name)) name=(name) value=(self.entries.text(name)) placeholder=[placeholder]
                list=[suggestions] autocomplete=[(input_type == "password").then_some("new-password")]
                autocapitalize="off" spellcheck="false" aria-invalid=[self.invalid(name)]
                aria-describedby=[self.notes(name)] autofocus[self.has_focus(name)];
        }
    }

    fn area(&self, name: &str, lines_min: usize, placeholder: Option<&str>, is_secret: bool) -> Html {
        let text = self.entries.text(name);
        html! {
            textarea id=(id(name)) name=(name) rows=((text.lines().count() + 1).clamp(lines_min, AREA_LINES_MAX))
                placeholder=[placeholder] autocomplete=[is_secret.then_some("off")] autocapitalize="off" spellcheck="false"
                aria-invalid=[self.invalid(name)] aria-describedby=[self.notes(name)] autofocus[self.has_focus(name)] {
                // Browsers drop a line end that follows the start tag.
                "\n" (text)
            }
        }
    }

    fn checkbox(&self, name: &str) -> Html {
        html! {
            input type="checkbox" id=(id(name)) name=(name) value=(CHECKED) checked[self.entries.has(name)]
                aria-invalid=[self.invalid(name)] aria-describedby=[self.notes(name)] autofocus[self.has_focus(name)];
        }
    }

    fn hidden(&self, name: &str) -> Html {
        html! { @if self.entries.has(name) { input type="hidden" name=(name) value=(self.entries.text(name)); } }
    }

    fn has_focus(&self, name: &str) -> bool {
        self.focus == Some(name)
    }

    fn invalid(&self, name: &str) -> Option<&'static str> {
        (!self.problems.at(name).is_empty()).then_some("true")
    }

    /// Returns the id of the element that describes a control: its errors, or else its hint. The parts of rows and
    /// secrets have no hints.
    fn notes(&self, name: &str) -> Option<String> {
        let has_hint = ![".key", ".value", ".remove"].iter().any(|part| name.ends_with(part));
        let note = if self.invalid(name).is_some() { Some("error") } else { has_hint.then_some("hint") };
        note.map(|note| format!("{}-{note}", id(name)))
    }
}

/// Returns a description, with the parts in backticks as code.
pub(crate) fn sentence(text: &str) -> Html {
    html! { @for (at, part) in text.split('`').enumerate() { @if at % 2 == 0 { (part) } @else { code { (part) } } } }
}

fn id(name: &str) -> String {
    format!("field-{name}")
}

/// Returns the name of a control without the parts that stand for rows.
fn spoken(name: &str) -> String {
    let mut steps = name.split('.');
    let mut kept = Vec::new();
    while let Some(step) = steps.next() {
        if step.parse::<u32>().is_ok() { _ = steps.next() } else { kept.push(step) }
    }
    kept.join(".")
}
