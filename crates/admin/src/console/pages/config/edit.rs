//! Creates and changes entities in three steps: the form, a comparison of old and new values, and the write.
//!
//! The node keeps no state between the steps. Each page carries the entries, the entries with which the form was
//! opened, and the `ETag` of the entity. Only edited fields are written. If somebody else has changed the entity, the
//! edits are applied to the new version, and the comparison is shown again. Edits to a list whose secrets may have moved
//! are refused.

use http::{HeaderMap, Method, StatusCode};
use maud::{Html, html};
use serde_json::Value;
use tidegate_admin_http::query::link;
use tidegate_admin_http::reply;
use tidegate_entity::Kind;
use tidegate_entity::descriptions::of_kind;
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kinds::credentials::keyauth_credential::HASH_KEY;
use tidegate_entity::kinds::plugin::CONDITION;
use tidegate_entity::syntax::key_hash::is_stored_form;
use tidegate_entity::validate::{foreign_id, foreign_key};
use tidegate_plugins::descriptions::of_plugin;
use uuid::Uuid;

use crate::console::page::{ApiAnswer, Outcome, Page};
use crate::console::pages::config::form::conflicts::FormVersions;
use crate::console::pages::config::form::controls::{ADD_ROW, FormView, REMOVE_ROW, sentence};
use crate::console::pages::config::form::entries::FormEntries;
use crate::console::pages::config::form::leaves::{comparison, differences, joined_values};
use crate::console::pages::config::form::model::{FormControl, FormField};
use crate::console::pages::config::form::problems::FormProblems;
use crate::console::pages::config::form::service_url;
use crate::console::pages::config::kinds::KindView;
use crate::console::pages::config::labels::{self, LABEL, Namesakes};
use crate::console::pages::config::listing::EntityListing;
use crate::console::pages::config::progress::{after_write, require_writable};
use crate::console::pages::config::stored::{OpenedEntity, StoredEntities, if_match, new_key, page_below};
use crate::console::pages::config::{effects, exceptions, plugin_choice};
use crate::console::parts::{self, Tone};
use crate::console::visit::Visit;

/// Name of the buttons that lead to a step: `edit`, `review` or `save`; `add` is `review` with a free label.
const STEP: &str = "_step";
/// Name of the hidden field with the entries that the form began with, URL-encoded.
const OPENED: &str = "_opened";
/// Name of the hidden field with the `ETag` of the version that the form began with.
const TAG: &str = "_tag";

/// Maximum number of entities that a field for a reference suggests.
const SUGGESTIONS_MAX: usize = 200;

const CHANGED_MEANWHILE: &str = "Somebody else has changed this since you opened the form. Your edits now apply to the \
    new version, and the other changes stay in the fields that you have not edited. Check them again before you save.";
const SECRETS_MAY_HAVE_MOVED: &str = "your edits to this list were not applied, because the other change may have moved \
    its secrets: the form shows the stored list, so edit it again";

/// One request to the form of an entity.
struct Editor<'a> {
    visit: &'a Visit,
    view: &'static KindView,
    /// `None` for a new entity.
    entity: Option<&'a OpenedEntity>,
    plugin: Option<&'static PluginDeclaration>,
    form: &'a FormField,
    /// The values without edits: the stored ones, or the defaults. References are names.
    base: Value,
    entries: FormEntries,
    /// Whether the entity is not the one that the submitted page showed.
    is_outdated: bool,
}

/// `/console/config/{kind}/new`. Arguments with the names of foreign keys fill these in, as do the `subject` and
/// the `ip` of a block.
pub(super) async fn create(visit: &Visit, view: &'static KindView) -> Outcome {
    require_writable(visit)?;
    let stored = StoredEntities(visit);
    let plugins = &visit.handles().plugins;
    let plugin = view.kind.plugin_fields().and_then(|_| plugins.named(visit.argument("plugin")?));
    if view.kind.plugin_fields().is_some() && plugin.is_none() {
        return Ok(plugin_choice::page(visit, view));
    }
    let mut form = FormField::of_entity(plugins.declared(view.kind), plugin);
    labels::add_field(&mut form, plugin, plugins);
    let base = form.initial();
    let mut begun = base.clone();
    begun["tags"] = stored.needed_tags();
    labels::fill_in(&mut begun, &form, visit.argument("plugin"));
    for (field, parent) in view.references() {
        begun[field] = visit.argument(field).and_then(|id| id.parse().ok()).map(|id| stored.key(parent, id)).into();
    }
    for field in ["subject", "ip"].into_iter().filter(|_| view.kind == Kind::BLOCKS) {
        begun[field] = visit.argument(field).into();
    }
    let (entries, focus) =
        if visit.is_post() { submitted(visit, view, &form) } else { (FormEntries::of_document(&form, &begun), None) };
    Editor { visit, view, entity: None, plugin, form: &form, base, entries, is_outdated: false }.respond(focus).await
}

/// `/console/config/{kind}/{id}/edit`
pub(super) async fn change(visit: &Visit, view: &'static KindView, key: &str) -> Outcome {
    require_writable(visit)?;
    if view.is_membership() {
        return Err(ApiAnswer::not_found());
    }
    let stored = StoredEntities(visit);
    let (entity, base) = open(stored, view, key)?;
    let form = &entity.form;
    let mut entries = FormEntries::of_document(form, &base);
    let is_outdated = visit.is_post() && visit.field(TAG) != Some(entity.tag.as_str());
    let mut focus = None;
    let mut problems = FormProblems::default();
    if visit.is_post() {
        let opened = FormEntries::of_pairs(form_urlencoded::parse(visit.field(OPENED).unwrap_or_default().as_bytes()));
        let mut edited;
        (edited, focus) = submitted(visit, view, form);
        if is_outdated {
            for list in (FormVersions { opened: &opened, edited: &edited, current: &entries }).conflicts(form, "") {
                edited.reset(&list, &opened);
                problems.add(&list, SECRETS_MAY_HAVE_MOVED);
            }
        }
        entries = edited.rebased(&opened, &entries);
    }
    let editor = Editor { visit, view, entity: Some(&entity), plugin: entity.plugin, form, base, entries, is_outdated };
    if !problems.is_empty() {
        return Ok(editor.form_page(&problems, None).await?.status(StatusCode::CONFLICT));
    }
    editor.respond(focus).await
}

impl Editor<'_> {
    /// `focus`: the control that gets the focus if the form is shown.
    async fn respond(mut self, focus: Option<String>) -> Outcome {
        let visit = self.visit;
        let Some(step @ ("review" | "add" | "save")) = visit.field(STEP) else {
            return self.form_page(&FormProblems::default(), focus.as_deref()).await;
        };
        if step == "add"
            && let Some(label) = self.plugin.and_then(|plugin| labels::free(StoredEntities(visit), plugin))
        {
            self.entries.reset(LABEL, &FormEntries::of_pairs([(LABEL, label)]));
        }
        // Only before the review, so that no exception is saved unseen.
        if step != "save"
            && let Err(problems) = exceptions::expand(StoredEntities(visit), &mut self.entries)
        {
            return Ok(self.form_page(&problems, None).await?.status(StatusCode::BAD_REQUEST));
        }
        let edited = self.entries.value(self.form, "", &self.base);
        let body = match self.body(&edited) {
            Ok(body) => body,
            Err(problems) => return Ok(self.form_page(&problems, None).await?.status(StatusCode::BAD_REQUEST)),
        };
        let is_saved = step == "save" && !self.is_outdated;
        let before = visit.handles().ledger.vector();
        let mut answer = self.send(&body, is_saved).await;
        if answer.status == StatusCode::PRECONDITION_FAILED {
            // The entity has changed during this request. The page has the old tag, so the next step notices it.
            self.is_outdated = true;
            return Ok(self.form_page(&FormProblems::default(), None).await?.status(StatusCode::CONFLICT));
        }
        if answer.status == StatusCode::CONFLICT
            && let Some(namesakes) = self.namesakes(&body)
            && let Some(twin) = namesakes.twin
        {
            return self.twin_page(&namesakes, twin);
        }
        if !answer.status.is_success() {
            if let Some(Value::Object(fields)) = answer.body.get_mut("fields")
                && answer.status == StatusCode::BAD_REQUEST
                && labels::field(self.form).is_some()
                && let Some(error) = fields.remove("name")
            {
                fields.insert(LABEL.to_owned(), error);
            }
            let problems = FormProblems::of_rejection(self.form, &self.entries, &answer.body);
            return Ok(self.form_page(&problems, None).await?.status(answer.status));
        }
        if !is_saved {
            return Ok(self.review_page(&edited, &answer));
        }
        let path = match foreign_id(&answer.body) {
            Some(id) => self.view.page_path(id),
            None => self.view.list_path(),
        };
        let is_hashed = answer.body[HASH_KEY] == true;
        let is_generated = self.view.kind.has_hashable_key() && self.entity.is_none() && body["key"].is_null();
        if let Some(key) = answer.body["key"].as_str().filter(|key| (is_hashed || is_generated) && !is_stored_form(key))
        {
            return Ok(self.key_page(key, is_hashed, &path));
        }
        let verb = if self.entity.is_some() { "saved" } else { "created" };
        Ok(after_write(visit, &before, &path, &format!("The {} was {verb}.", self.view.singular)).await)
    }

    /// Shows a new API key that was generated, or of which only the hash was stored. `path` is that of its entity's page.
    fn key_page(&self, key: &str, is_hashed: bool, path: &str) -> Page {
        let content = html! {
            div.stack.question {
                (new_key(key, is_hashed))
                div.row { a.button.primary href=(path) { "Continue" } }
            }
        };
        page_below(self.view, "The API key was saved".to_owned(), content)
    }

    /// Returns the body for the Admin API: all of a new entity, or the changes to a stored one.
    fn body(&self, edited: &Value) -> Result<Value, FormProblems> {
        let mut problems = FormProblems::of_keys(self.form, &self.entries);
        let mut body = match self.entity {
            None => edited.as_object().cloned().unwrap_or_default(),
            Some(_) => self.form.changes(&self.base, edited),
        };
        if self.entity.is_none() {
            // The default of a checkbox can depend on other fields, as that of `strip_path` does on `protocols`.
            body.retain(|name, value| !value.is_boolean() || *value != self.base[name]);
            // The Admin API warns of some defaults only if the input omits the field.
            if let Some(Value::Object(config)) = body.get_mut("config").filter(|_| self.plugin.is_some()) {
                config.retain(|name, value| !value.is_string() || *value != self.base["config"][name]);
            }
        }
        let members = self.form.members();
        let is_new_secret = |field: &FormField| body.get(field.name).is_some_and(|value| field.hides(value));
        if self.view.kind.hash_secrets.is_some() && members.iter().any(is_new_secret) {
            // The hash of a secret depends on other fields, which the Admin API then requires too.
            let required = members.iter().filter(|field| field.is_required);
            body.extend(required.map(|field| (field.name.to_owned(), edited[field.name].clone())));
        }
        for (field, parent) in self.view.references() {
            let Some(value) = body.get_mut(field) else { continue };
            let is_required = members.iter().any(|member| member.name == field && member.is_required);
            match value.as_str().map(|key| StoredEntities(self.visit).find(parent.kind, key)) {
                Some(Some(found)) => *value = foreign_key(found.id()),
                Some(None) => problems.add(field, &format!("no {} has this name or id", parent.singular)),
                None if is_required => problems.add(field, "required field missing"),
                None => {}
            }
        }
        if let Some((fields, plugin)) = self.view.kind.plugin_fields().zip(self.plugin) {
            let label = body.remove(LABEL);
            if self.entity.is_none() || label.is_some() {
                body.insert(
                    fields.name.to_owned(),
                    labels::name(plugin, label.as_ref().and_then(Value::as_str)).into(),
                );
            }
        }
        if problems.is_empty() { Ok(body.into()) } else { Err(problems) }
    }

    /// Sends the write to the Admin API, or only tries it out.
    async fn send(&self, body: &Value, is_saved: bool) -> ApiAnswer {
        let (method, path, headers) = match self.entity {
            Some(entity) => (Method::PATCH, self.view.api_entity(&entity.doc), if_match(&entity.tag)),
            None => (Method::POST, self.view.api_collection(body), HeaderMap::new()),
        };
        let mut body = body.clone();
        if self.view.is_membership() {
            body["consumer"] = body["consumer"]["id"].clone();
        }
        let path = link(&path, &[("dry_run", (!is_saved).then_some("1"))]);
        self.visit.call_with(method, &path, headers, Some(&body)).await
    }

    /// Returns the comparison with the entity as the node would store it, which is in the answer `tried`.
    fn review_page(&self, edited: &Value, tried: &ApiAnswer) -> Page {
        let stored = StoredEntities(self.visit);
        let mut after = stored.with_names(self.view, &tried.body);
        labels::fill_in(&mut after, self.form, tried.body["name"].as_str());
        let namesakes = self.namesakes(&tried.body);
        for field in self.form.members() {
            if field.is_generated && edited[field.name].is_null() {
                after[field.name] = "(generated)".into();
            } else if field.name == "ttl" || self.view.is_membership() {
                // A `ttl` counts down, and the answer about a membership has other members.
                after[field.name] = edited[field.name].clone();
            }
        }
        let differences = differences(self.form, &self.base, &after);
        let is_unchanged = differences.is_empty() && self.entity.is_some();
        let content = html! {
            @for warning in reply::notices(&tried.headers) {
                (parts::notice(Tone::Warn, parts::text(warning)))
            }
            (effects::of_write(stored, self.view, self.entity.map_or(&Value::Null, |entity| &entity.doc), &tried.body))
            @for (list, text) in joined_values(&differences) {
                (parts::notice(Tone::Warn, html! {
                    code { (parts::text(text)) } " is one value of " code { (parts::text(list)) }
                    ". If you mean several, go back and put each on a line of its own."
                }))
            }
            @if is_unchanged {
                (parts::empty("No changes", html! { "The form has the values that are stored." }))
            } @else if differences.is_empty() {
                (parts::card("Review", html! { p { "All fields have their defaults." } }))
            } @else if self.entity.is_some() {
                (parts::card("Review the changes", comparison(&differences, "Before")))
            } @else {
                (parts::card("Review what differs from the defaults", comparison(&differences, "Default")))
            }
            @if let Some(namesakes) = &namesakes {
                (namesakes.question(stored, html! {
                    button.primary name=(STEP) value="add" { "In addition" }
                    button name=(STEP) value="save" data-saves { "Save instead" }
                }))
            }
            (self.review_end(!is_unchanged && namesakes.is_none()))
        };
        self.page(content, "reviewed")
    }

    /// Returns the entries of a review as hidden fields, and its last buttons.
    fn review_end(&self, has_save: bool) -> Html {
        html! {
            @for (name, text) in self.entries.pairs() { input type="hidden" name=(name) value=(text); }
            div.row {
                @if has_save { button.primary name=(STEP) value="save" data-saves { "Save" } }
                button name=(STEP) value="edit" { "Back to the form" }
                (self.cancel())
            }
        }
    }

    /// Returns the instances beside which a label would let a new plugin entity run; `None` if there are none.
    fn namesakes(&self, new: &Value) -> Option<Namesakes> {
        if self.entity.is_some() || labels::field(self.form).is_none() {
            return None;
        }
        Some(Namesakes::of(StoredEntities(self.visit), new)).filter(|namesakes| !namesakes.is_empty())
    }

    /// Asks about a new plugin entity that has the name and the scope of `twin`. "Instead" sends the entries to the form
    /// of `twin`, whose review shows what they change.
    fn twin_page(&self, namesakes: &Namesakes, twin: Uuid) -> Outcome {
        let stored = StoredEntities(self.visit);
        let (twin, base) = open(stored, self.view, &twin.to_string())?;
        let content = html! {
            (version_fields(&twin, &base))
            (namesakes.question(stored, html! {
                button.primary name=(STEP) value="add" { "In addition" }
                button name=(STEP) value="review" formaction={ (twin.path()) "/edit" } { "Instead" }
            }))
            (self.review_end(false))
        };
        Ok(self.page(content, "reviewed"))
    }

    async fn form_page(&self, problems: &FormProblems, focus: Option<&str>) -> Outcome {
        let exceptions = self.plugin.map(exceptions::fields).unwrap_or_default();
        let suggestions = self.suggestions(&exceptions).await?;
        let shown = FormView { entries: &self.entries, problems, focus };
        let members = self.form.members();
        let leading = self.view.leading;
        let config = self.plugin.and_then(|_| members.iter().find(|field| field.name == "config"));
        let condition = members.iter().find(|field| field.name == CONDITION);
        let label = labels::field(self.form);
        let url = service_url::field();
        let first = leading.iter().filter_map(|name| members.iter().chain([&url]).find(|field| field.name == *name));
        let is_other = |field: &&FormField| {
            !leading.contains(&field.name)
                && config.iter().chain(&condition).chain(&label).all(|it| it.name != field.name)
        };
        let others: Vec<&FormField> = members.iter().filter(is_other).collect();
        let content = html! {
            // The key Enter presses the first button of a form.
            button.visually-hidden tabindex="-1" aria-hidden="true" name=(STEP) value="review" {}
            (shown.summary())
            @if let Some(config) = config.filter(|config| !config.members().is_empty()) {
                (parts::card("Config", html! {
                    div id="field-config" { (shown.errors(config.name)) }
                    (shown.members(config.name, config.members()))
                }))
            }
            @if leading.is_empty() {
                div.card { (shown.members("", others)) }
            } @else {
                section.card {
                    @if config.is_some() {
                        h2 { "Scope" }
                        p.hint { "Without a scope, the plugin applies to all requests." }
                    }
                    (shown.members("", first.chain(label)))
                }
                @if let Some(condition) = condition {
                    (parts::card("Condition", html! {
                        p.hint { "Write a condition, or enter exceptions. The review shows them as part of the condition." }
                        (shown.members("", [condition].into_iter().chain(&exceptions)))
                    }))
                }
                details.card open[others.iter().any(|field| shown.is_open(field, field.name))] {
                    summary { "More options" }
                    (shown.members("", others))
                }
            }
            (suggestions)
            div.row.buttons { button.primary name=(STEP) value="review" { "Review" } (self.cancel()) }
        };
        Ok(self.page(content, if self.visit.is_post() { "posted" } else { "opened" }))
    }

    /// Returns a `datalist` for each kind to which the form refers.
    async fn suggestions(&self, exceptions: &[FormField]) -> Result<Html, ApiAnswer> {
        let mut listings = Vec::<EntityListing>::new();
        for field in self.form.members().iter().chain(exceptions) {
            let FormControl::Reference(kind) = field.control else { continue };
            if let Some(view) = KindView::of(kind)
                && listings.iter().all(|listing| listing.view.kind != kind)
            {
                listings.push(EntityListing::search(self.visit, view, None, "", |_, _| 0..SUGGESTIONS_MAX).await?);
            }
        }
        let key = |view: &KindView, id: Uuid| StoredEntities(self.visit).key(view, id);
        Ok(html! {
            @for EntityListing { view, rows, .. } in &listings {
                datalist id=(view.kind.name) {
                    @for (title, entity) in rows {
                        @let key = key(view, entity.id());
                        option value=(key) { @if key != *title { (parts::visible(title)) } }
                    }
                }
            }
        })
    }

    /// `draft`: how the page came about, for the script that keeps the entries.
    fn page(&self, content: Html, draft: &str) -> Page {
        let plugin = self.plugin.map(|plugin| plugin.name);
        let action = match self.entity {
            Some(entity) => format!("{}/edit", entity.path()),
            None => link(&format!("{}/new", self.view.list_path()), &[("plugin", plugin)]),
        };
        let content = html! {
            @if self.is_outdated { (parts::notice(Tone::Warn, CHANGED_MEANWHILE)) }
            form.stack.editor method="post" action=(action) data-draft=(draft) {
                (self.visit.csrf_field())
                @if let Some(entity) = self.entity { (version_fields(entity, &self.base)) }
                (content)
            }
        };
        let page = match (self.entity, plugin) {
            (Some(entity), _) => entity.action_page("Edit", content),
            (None, Some(plugin)) => page_below(self.view, format!("New plugin: {plugin}"), content),
            (None, None) => page_below(self.view, format!("New {}", self.view.singular), content),
        };
        let about = plugin.map_or_else(|| of_kind(self.view.kind.name, ""), |plugin| of_plugin(plugin, ""));
        page.lead(sentence(about.unwrap_or_default()))
    }

    fn cancel(&self) -> Html {
        let path = self.entity.map_or_else(|| self.view.list_path(), OpenedEntity::path);
        html! { a.button.quiet href=(path) { "Cancel" } }
    }
}

/// Returns an entity, and the values with which its form begins.
fn open(stored: StoredEntities<'_>, view: &'static KindView, key: &str) -> Result<(OpenedEntity, Value), ApiAnswer> {
    let mut entity = stored.open(view, key)?;
    labels::add_field(&mut entity.form, entity.plugin, &stored.0.handles().plugins);
    let mut base = stored.with_names(view, &entity.doc);
    labels::fill_in(&mut base, &entity.form, entity.doc["name"].as_str());
    Ok((entity, base))
}

/// Returns the hidden fields that say which version of an entity is edited.
fn version_fields(entity: &OpenedEntity, base: &Value) -> Html {
    let opened = FormEntries::of_document(&entity.form, base);
    let opened = form_urlencoded::Serializer::new(String::new()).extend_pairs(opened.pairs()).finish();
    html! {
        input type="hidden" name=(OPENED) value=(opened);
        input type="hidden" name=(TAG) value=(entity.tag);
    }
}

/// Returns the entries of a submitted form, without its buttons and the fields that the console adds. A button that adds
/// or removes a row is applied here, while the rows have the numbers of the page; its result is the control to focus.
fn submitted(visit: &Visit, view: &KindView, form: &FormField) -> (FormEntries, Option<String>) {
    let pairs = visit.form.pairs().iter().filter(|(name, _)| !name.starts_with('_') && name != "csrf");
    let mut entries = FormEntries::of_pairs(pairs.map(|(name, text)| (name, text)));
    if view.kind == Kind::SERVICES {
        service_url::expand(&mut entries);
    }
    let focus = match (visit.field(ADD_ROW), visit.field(REMOVE_ROW)) {
        (Some(list), _) => entries.add_row(form, list),
        (None, Some(row)) => entries.remove_row(row).map(str::to_owned),
        (None, None) => None,
    };
    (entries, focus)
}
