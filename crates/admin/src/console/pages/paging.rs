//! The search field and the pages of a long list.

use std::ops::Range;

use maud::{Html, html};
use tidegate_admin_http::query::link;

use crate::console::parts::units;
use crate::console::visit::Visit;

/// The page of a list that the argument `page` selects, counted from 1.
pub(super) struct Paging {
    number: usize,
    /// Number of rows on all pages.
    total: usize,
}

impl Paging {
    /// Number of rows on a page.
    pub(super) const SIZE: usize = 50;

    pub(super) fn of(visit: &Visit, total: usize) -> Self {
        let number: usize = visit.argument("page").and_then(|number| number.parse().ok()).unwrap_or(1);
        Self { number: number.clamp(1, total.div_ceil(Self::SIZE).max(1)), total }
    }

    /// Returns the position of the page's first row, counted from 0.
    pub(super) fn first(&self) -> usize {
        (self.number - 1) * Self::SIZE
    }

    /// Returns the positions of the page's rows.
    pub(super) fn positions(&self) -> Range<usize> {
        self.first()..self.first() + Self::SIZE
    }

    /// Returns the rows of this page.
    pub(super) fn rows<'a, T>(&self, all: &'a [T]) -> &'a [T] {
        all.chunks(Self::SIZE).nth(self.number - 1).unwrap_or_default()
    }

    /// Returns the range of rows, and links to other pages at `path` that keep the other arguments.
    pub(super) fn links(&self, visit: &Visit, path: &str) -> Html {
        let kept = visit.query.pairs().iter().filter(|(name, _)| name != "page" && name != "saved");
        let mut query = form_urlencoded::Serializer::new(String::new());
        let query = query.extend_pairs(kept).finish();
        let href = |number: usize| format!("{}&{query}", link(path, &[("page", Some(&number.to_string()))]));
        let last = self.total.div_ceil(Self::SIZE);
        let count = |rows: usize| units::count(rows as u64);
        html! {
            @if last > 1 {
                nav.paging aria-label="Pages" {
                    span.muted {
                        (count(self.first() + 1)) " to " (count(self.total.min(self.first() + Self::SIZE)))
                        " of " (count(self.total))
                    }
                    @if self.number > 1 {
                        a href=(href(1)) { "First" }
                        a href=(href(self.number - 1)) rel="prev" { "Previous" }
                    }
                    @if self.number < last {
                        a href=(href(self.number + 1)) rel="next" { "Next" }
                        a href=(href(last)) { "Last" }
                    }
                }
            }
        }
    }
}

/// Returns the form for the argument `q`. `kept`: other arguments that the search keeps.
pub(super) fn search_form(visit: &Visit, path: &str, label: &str, kept: &[(&str, &str)]) -> Html {
    html! {
        form.search role="search" action=(path) {
            input type="search" name="q" value=[visit.argument("q")] placeholder=(label) aria-label=(label);
            @for (name, value) in kept { input type="hidden" name=(name) value=(value); }
            button { "Search" }
        }
    }
}
