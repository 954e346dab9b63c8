//! The state of a draft, which stays readable when its transaction has ended.

use std::collections::HashSet;

use uuid::Uuid;

use crate::catalog::Catalog;
use crate::catalog::draft::Draft;
use crate::kind::Kind;

/// All entities of a draft at one moment. It shares them and their indexes with the catalog.
#[derive(Debug)]
pub struct FrozenDraft {
    catalog: Catalog,
    written: Catalog,
    hidden: HashSet<(Kind, Uuid)>,
    now_s: i64,
}

impl FrozenDraft {
    pub fn of(draft: &Draft<'_>) -> Self {
        let (_, now_s) = draft.beginning();
        Self { catalog: draft.catalog.view(), written: draft.written.view(), hidden: draft.hidden.clone(), now_s }
    }

    /// Returns a draft with the same entities, and without edits.
    pub fn draft(&self) -> Draft<'_> {
        let mut draft = Draft::new(&self.catalog, self.now_s);
        draft.written = self.written.view();
        draft.hidden.clone_from(&self.hidden);
        draft
    }
}
