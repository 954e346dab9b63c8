//! Import of entities from the tables of Kong's own database.
//!
//! Each row becomes an input document and passes the same validation as a write of the Admin API. Unique keys and
//! references are checked between the imported rows, in a draft of their own.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use jiff::Timestamp;
use serde_json::Value;
use uuid::Uuid;

use crate::catalog::Catalog;
use crate::catalog::draft::Draft;
use crate::declarative::kong_rows::{self, unix_time};
use crate::declarative::warnings;
use crate::declare::Nesting;
use crate::doc::Doc;
use crate::history::lines::name_of;
use crate::kind::Kind;
use crate::kind::plugin_declaration::Plugins;
use crate::stored::Entity;
use crate::stored::checked::Checked;
use crate::validate::rejection::Rejection;
use crate::write::{Intent, prepare, supported};

const TTL: &str = "ttl";

/// The entities that were read from Kong's tables so far.
pub struct KongImport<'a> {
    draft: Draft<'a>,
    plugins: &'a Plugins,
    now_s: i64,
    /// Whether the tables belong to a Kong before 3.0.
    is_before_3_0: bool,
    /// Id of the workspace `default`. `None`: rows of all workspaces are imported.
    workspace: Option<String>,
    /// The names of all workspaces by id.
    workspace_names: HashMap<String, String>,
    /// Number of rows that became entities.
    pub accepted: usize,
    pub skipped: SkippedRows,
    /// Rows that cannot be imported.
    pub refused: Vec<RefusedRow>,
}

/// Numbers of rows that are left out because they have no effect in Kong's workspace `default` either.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SkippedRows {
    pub expired: usize,
    /// These rows are also refused, because the Enterprise edition serves them.
    pub of_other_workspaces: usize,
    /// Rows of targets for whose address there is a newer row. Kong before 3.0 stores all of them and uses the newest.
    pub superseded: usize,
}

/// A row that cannot be imported. Displayed without secrets of the row, except that the reason can contain the value of
/// a unique key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedRow {
    kind: Kind,
    id: String,
    name: Option<String>,
    reason: String,
}

impl<'a> KongImport<'a> {
    /// Creates an import without entities. `catalog` must be empty. `now_s` is the current Unix time in seconds.
    pub fn new(catalog: &'a Catalog, plugins: &'a Plugins, now_s: i64, is_before_3_0: bool) -> Self {
        Self {
            draft: Draft::new(catalog, now_s),
            plugins,
            now_s,
            is_before_3_0,
            workspace: None,
            workspace_names: HashMap::new(),
            accepted: 0,
            skipped: SkippedRows::default(),
            refused: Vec::new(),
        }
    }

    /// Reads a row of the table `workspaces`. Must be called before `add`, which refuses rows of other workspaces than
    /// `default`.
    pub fn add_workspace(&mut self, row: &Doc) {
        self.workspace_names.extend(text(row, "id").zip(text(row, "name")));
        if row.get("name").is_some_and(|name| name == "default") {
            self.workspace = row.get("id").and_then(Value::as_str).map(str::to_owned);
        }
    }

    /// Whether the newest rows of a kind must be added first, because they replace older ones.
    pub fn needs_newest_first(&self, kind: Kind) -> bool {
        self.is_before_3_0 && kind.nesting == Nesting::NewestFirst
    }

    /// Validates a row of the table of `kind`. The rows that it refers to must have been added before.
    pub fn add(&mut self, kind: Kind, row: Doc) {
        self.add_shared(kind, row, |_| None);
    }

    /// As `add`. If `equal` finds an equal entity that is in memory anyway, the import keeps that one and no copy.
    pub fn add_shared(&mut self, kind: Kind, mut row: Doc, equal: impl FnOnce(&Entity) -> Option<Arc<Entity>>) {
        let id = text(&row, "id").unwrap_or_default();
        let name = text(&row, "name").or_else(|| text(&row, "username"));
        if let Some(workspace) = text(&row, "ws_id")
            && self.workspace.as_ref().is_some_and(|default| *default != workspace)
        {
            let workspace = self.workspace_names.get(&workspace).unwrap_or(&workspace);
            let reason = format!("it belongs to the workspace '{workspace}', and tidegate has only 'default'");
            self.refused.push(RefusedRow { kind, id, name, reason });
            self.skipped.of_other_workspaces += 1;
            return;
        }
        let declared = self.plugins.declared(kind);
        if declared.field("expression").is_none() && text(&row, "expression").is_some() {
            let reason = "it has an expression: set router_flavor = expressions, as in Kong".to_owned();
            self.refused.push(RefusedRow { kind, id, name, reason });
            return;
        }
        let mut input = kong_rows::input_of(declared, &mut row, self.plugins);
        if kind.ttl
            && let Some(end_s) = row.get(TTL).and_then(unix_time).map(Timestamp::as_second)
        {
            if end_s <= self.now_s {
                self.skipped.expired += 1;
                return;
            }
            input.insert(TTL.to_owned(), (end_s - self.now_s).into());
        }
        if self.is_before_3_0
            && let Some(convert) = kind.from_older_format
        {
            convert(&mut input);
        }
        match self.check(kind, input, equal) {
            Ok(()) => self.accepted += 1,
            Err(Rejection::UniqueTaken { .. }) if self.needs_newest_first(kind) => self.skipped.superseded += 1,
            Err(rejection) => self.refused.push(RefusedRow { kind, id, name, reason: rejection.message() }),
        }
    }

    /// Returns the warnings about the accepted entities, as for a declarative file.
    pub fn warnings(&self) -> Vec<String> {
        warnings::of_catalog(self.draft.written(), self.plugins)
    }

    /// Returns the average `Entity::memory_bytes` of the accepted entities; `None` if there are none.
    pub fn average_bytes(&self) -> Option<usize> {
        self.draft.written().memory_bytes().checked_div(self.accepted)
    }

    /// As `into_entities`, with the indexes that the import has built.
    pub fn into_catalog(self) -> Catalog {
        self.draft.into_written()
    }

    /// Returns all accepted entities.
    pub fn into_entities(self) -> Vec<Arc<Entity>> {
        self.draft.into_changes().into_iter().filter_map(|change| change.entity).collect()
    }

    /// Validates an entity and adds it to the draft.
    fn check(
        &mut self,
        kind: Kind,
        input: Doc,
        equal: impl FnOnce(&Entity) -> Option<Arc<Entity>>,
    ) -> Result<(), Rejection> {
        let checked = prepare(kind, input, Intent::Copy, &self.draft, self.plugins, self.now_s)?;
        let checked = supported(checked, self.plugins)?;
        let shared = equal(checked.entity()).map_or(checked, Checked::of_stored);
        self.draft.insert(shared)?;
        self.draft.discard_edits();
        Ok(())
    }
}

impl RefusedRow {
    pub(crate) fn of(entity: &Entity, reason: String) -> Self {
        let name = name_of(&entity.doc()).map(str::to_owned);
        Self { kind: entity.kind(), id: entity.id().to_string(), name, reason }
    }

    pub(crate) fn key(&self) -> Option<(Kind, Uuid)> {
        Some((self.kind, self.id.parse().ok()?))
    }
}

fn text(row: &Doc, column: &str) -> Option<String> {
    row.get(column)?.as_str().map(str::to_owned)
}

impl fmt::Display for RefusedRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, id, name, reason } = self;
        match name {
            Some(name) => write!(f, "{kind} '{name}' ({id}): {reason}"),
            None => write!(f, "{kind} {id}: {reason}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tidegate_proto::Revision;

    use super::*;

    /// 2026-12-01T00:00:00Z.
    const NOW_S: i64 = 1_796_083_200;
    const ID: &str = "00000000-0000-4000-8000-000000000001";

    /// Adds rows and returns the documents of the accepted entities, the refused rows, and the numbers of skipped rows.
    fn import(is_before_3_0: bool, rows: &[(&str, Value)]) -> (Vec<Doc>, Vec<String>, SkippedRows) {
        let (catalog, plugins) = (Catalog::empty(Revision::default()), Plugins::default());
        let mut import = KongImport::new(&catalog, &plugins, NOW_S, is_before_3_0);
        for (table, row) in rows {
            let Value::Object(row) = row.clone() else { panic!("{row}") };
            match Kind::named(table) {
                Some(kind) => import.add(kind, row),
                None => import.add_workspace(&row),
            }
        }
        let (refused, skipped) = (import.refused.iter().map(RefusedRow::to_string).collect(), import.skipped);
        let documents: Vec<Doc> = import.into_entities().iter().map(|entity| entity.doc()).collect();
        (documents, refused, skipped)
    }

    fn id(number: u32) -> String {
        format!("00000000-0000-4000-8000-{number:012}")
    }

    #[test]
    fn columns_become_fields() {
        let service = json!({"id": ID, "host": "a.test", "enabled": null, "retries": null, "ws_id": id(9),
            "created_at": "2026-11-01T00:00:00+00:00", "updated_at": "2026-11-02T00:00:00+00:00"});
        let upstream = json!({"id": ID, "name": "u"});
        let target = json!({"id": ID, "upstream_id": ID, "target": "a.test:80", "cache_key": "derived",
            "created_at": "2026-11-01T00:00:00.984+00:00"});
        let (documents, refused, _) =
            import(false, &[("services", service), ("upstreams", upstream), ("targets", target)]);
        assert_eq!(refused, [""; 0]);
        let [service, _, target] = &documents[..] else { panic!("{documents:?}") };
        let times = [&service["created_at"], &service["updated_at"], &target["created_at"]];
        assert_eq!(times, [&json!(1_793_491_200), &json!(1_793_577_600), &json!(1_793_491_200.984)]);
        assert_eq!(service["enabled"], true, "null in a required column is the default");
        assert_eq!(service["retries"], Value::Null);
        assert_eq!(service["port"], 80, "a missing column is the default");
        assert_eq!(target["upstream"], json!({ "id": ID }));
    }

    #[test]
    fn hashed_passwords_are_kept() {
        let consumer = json!({"id": ID, "username": "bob"});
        let credential = json!({"id": ID, "consumer_id": ID, "username": "bob", "password": "b6e9"});
        let (documents, ..) = import(false, &[("consumers", consumer), ("basicauth_credentials", credential)]);
        assert_eq!(documents[1]["password"], "b6e9");
    }

    #[test]
    fn expired_rows_are_skipped_and_other_workspaces_refused() {
        let key = |number, ttl: &str| {
            let row =
                json!({"id": id(number), "consumer_id": ID, "key": number.to_string(), "ttl": ttl, "ws_id": id(8)});
            ("keyauth_credentials", row)
        };
        let (documents, refused, skipped) = import(
            false,
            &[
                ("workspaces", json!({"id": id(7), "name": "other"})),
                ("workspaces", json!({"id": id(8), "name": "default"})),
                ("consumers", json!({"id": ID, "username": "bob", "ws_id": id(8)})),
                ("consumers", json!({"id": id(2), "username": "bob", "ws_id": id(7)})),
                key(1, "2026-12-01T00:00:00+00:00"),
                key(2, "2026-12-01T00:01:00+00:00"),
            ],
        );
        assert_eq!(skipped, SkippedRows { expired: 1, of_other_workspaces: 1, superseded: 0 });
        assert_eq!((documents.len(), refused.len()), (2, 1), "{refused:?}");
        assert!(refused[0].contains("the workspace 'other'"), "{refused:?}");
        assert_eq!((&documents[1]["key"], &documents[1]["expires_at"]), (&json!("2"), &json!(NOW_S + 60)));
    }

    #[test]
    fn refused_rows_and_rows_that_refer_to_them_have_a_reason() {
        let service = json!({"id": ID, "name": "bad", "host": "a b"});
        let route = json!({"id": ID, "name": "r", "paths": ["/"], "service_id": ID});
        let (documents, refused, _) = import(false, &[("services", service), ("routes", route)]);
        assert!(documents.is_empty(), "{documents:?}");
        assert!(refused[0].starts_with(&format!("services 'bad' ({ID}): schema violation (host: ")), "{refused:?}");
        assert!(refused[1].ends_with("does not reference an existing 'services' entity."), "{refused:?}");
    }

    #[test]
    fn rows_of_kong_2_8_are_converted() {
        let target = |number, weight| {
            ("targets", json!({"id": id(number), "upstream_id": ID, "target": "a.test:80", "weight": weight}))
        };
        let rows = [
            ("routes", json!({"id": ID, "paths": ["/a/\\d+", "/b"]})),
            ("upstreams", json!({"id": ID, "name": "u"})),
            target(2, 50),
            target(1, 100),
        ];
        let (documents, refused, skipped) = import(true, &rows);
        assert_eq!((refused.len(), skipped.superseded, documents.len()), (0, 1, 3), "{refused:?}");
        assert_eq!(documents[0]["paths"], json!(["~/a/\\d+", "/b"]));
        assert_eq!(documents[2]["weight"], 50, "the newest row of an address counts");
        let (_, refused, _) = import(false, &rows);
        assert!(refused.iter().any(|row| row.contains("UNIQUE violation")), "{refused:?}");
    }
}
