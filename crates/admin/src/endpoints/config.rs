//! `/config`: reads and replaces the whole configuration of a node that has no database (`database = off`).
//!
//! Only one configuration is loaded at a time; requests that arrive meanwhile get status 429. An invalid configuration
//! changes nothing.

use std::io::{self, Write};
use std::sync::{Arc, Mutex};

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use http::header::{HeaderMap, HeaderValue, RETRY_AFTER};
use http::{Method, Response, StatusCode};
use serde_json::Value;
use tidegate_access::effects::review::files::ReviewedConfig;
use tidegate_admin_http::body::{BodyError, MediaType, ParsedBody};
use tidegate_admin_http::query::{QueryArguments, is_on};
use tidegate_admin_http::reply::{self, Reply};
use tidegate_base::clock::unix_s;
use tidegate_base::lock::Lock;
use tidegate_base::pace;
use tidegate_core::router::flavor::RouteOrder;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::declarative::{self, JsonProblem, LoadedConfig, Outline};
use tidegate_entity::history::format::HistoryAuthor;
use tidegate_entity::{Doc, Entity, Kind, history};
use tidegate_proto::Revision;
use tidegate_store::StoreError;
use tidegate_store::ledger::Ledger;
use tidegate_store::source_digest::{SourceDigest, load_with_digest};

use crate::endpoints::config_reply;
use crate::endpoints::configuration_hash::ConfigurationHash;
use crate::endpoints::usage::credits;
use crate::entities::AdminRequest;
use crate::handles::AdminHandles;
use crate::long_reply::LongReply;

/// Number of bytes of a text that are hashed between two chances for requests to run.
const HASHED_PER_STEP: usize = 4_096;

/// Value of `Retry-After` in seconds when another configuration is being loaded.
const RETRY_AFTER_S: HeaderValue = HeaderValue::from_static("2");

/// Loads declarative configurations, and caches the hash of the current one.
#[derive(Default)]
pub(crate) struct ConfigLoader {
    /// Held while a configuration is being loaded.
    load_lock: tokio::sync::Mutex<()>,
    /// The hash of the text that was loaded last, and its revision. With it, `check_hash` need not parse a text.
    last_text: Mutex<Option<(Revision, TextHash)>>,
    pub shown_hash: ConfigurationHash,
}

/// The SHA-256 of a text.
type TextHash = Vec<u8>;

/// A configuration as the client sent it.
enum Submission {
    /// A declarative configuration that was the JSON body of the request.
    Document(Outline),
    /// A declarative configuration as YAML or JSON text.
    Text(Bytes),
}

/// Options of `POST /config`, from the query string or the body.
struct Arguments {
    /// Respond with status 304 if the text is that of the current configuration.
    check_hash: bool,
    /// Add a list of errors by entity to the response if the configuration is invalid.
    flatten_errors: bool,
}

/// Writes text as the content of a JSON string. Each write must consist of whole characters.
struct JsonEscaping<'a>(&'a mut dyn Write);

/// Responds to a request for `/config`, which exists only if the node has no database. `GET /config?export=true`
/// works with any database, for backups.
pub(super) async fn respond(
    loader: &Arc<ConfigLoader>,
    handles: &AdminHandles,
    author: HistoryAuthor,
    headers: &HeaderMap,
    request: AdminRequest<'_>,
    (media, body): (MediaType, Bytes),
) -> Reply {
    if request.method == Method::GET && request.query.is_on("export") {
        return export(handles, credits::unstored).await;
    }
    if handles.ledger.store().writable() {
        return reply::bad_request("this endpoint is only available when Kong is configured to not use a database");
    }
    if request.method == Method::GET {
        return export(handles, |_| Vec::new()).await;
    }
    let loader = loader.clone();
    let handles = handles.clone();
    let headers = headers.clone();
    let query = request.query;
    let load = async move { loader.load(&handles, &author, &headers, &query, (media, body), unix_s()).await };
    pace::run_async_in_background(load).await.unwrap_or_else(|panic| reply::unexpected(&panic))
}

/// `GET /config`: an `ExportedConfig` with the current configuration, and with the entities that `more` returns.
async fn export(handles: &AdminHandles, more: fn(&AdminHandles) -> Vec<Arc<Entity>>) -> Reply {
    let handles = handles.clone();
    let write = move |out: &mut dyn Write| {
        let exported = Kind::all().iter().filter(|kind| kind.exported);
        let mut entities =
            handles.ledger.read(|catalog| Vec::from_iter(exported.flat_map(|kind| catalog.all(*kind)).cloned()));
        entities.extend(more(&handles));
        out.write_all(br#"{"config":""#)?;
        declarative::export_to(&entities, &handles.plugins, &mut JsonEscaping(out))?;
        out.write_all(br#""}"#)
    };
    LongReply::begin().await.send(write).await
}

impl ConfigLoader {
    /// Whether the current configuration was loaded from the text with this hash.
    fn is_current(&self, ledger: &Ledger, text: &TextHash) -> bool {
        let revision = ledger.read(|catalog| catalog.revision());
        self.last_text.locked().as_ref().is_some_and(|last| last.0 == revision && last.1 == *text)
    }

    /// Whether the current configuration has no entities.
    pub(crate) fn is_empty(&self, ledger: &Ledger) -> bool {
        ledger.read(|catalog| Kind::all().iter().all(|kind| catalog.count(*kind) == 0))
    }

    /// `POST /config`: replaces the configuration. Run this in the background, since a large configuration takes long
    /// to parse, check and store.
    pub(crate) async fn load(
        &self,
        handles: &AdminHandles,
        author: &HistoryAuthor,
        headers: &HeaderMap,
        query: &QueryArguments,
        (media, body): (MediaType, Bytes),
        now_s: i64,
    ) -> Reply {
        let Ok(_load_lock) = self.load_lock.try_lock() else { return busy() };
        let (submission, arguments) = match submission(media, headers, query, body).await {
            Ok(submission) => submission,
            Err(reply) => return reply,
        };
        // As in Kong, a parsed document is always loaded.
        let text_hash = match &submission {
            Submission::Document(_) => None,
            Submission::Text(text) => Some(hash_of_text(text)),
        };
        if arguments.check_hash && text_hash.as_ref().is_some_and(|hash| self.is_current(&handles.ledger, hash)) {
            return reply::empty(StatusCode::NOT_MODIFIED);
        }
        let outline = match submission {
            Submission::Document(outline) => Ok(outline),
            Submission::Text(text) => Outline::of_file(&text),
        };
        let room = handles.ledger.write_room();
        let check = || outline.and_then(|it| Ok((SourceDigest::of(&it), it.check(&handles.plugins, now_s)?)));
        let checked = match room.admit(check) {
            Ok(checked) => checked,
            Err(rejection) => return reply::rejected(rejection),
        };
        match checked {
            Ok((digest, (mut loaded, mut warnings))) => {
                warnings.extend(loaded.fix_billing_dates());
                warnings.iter().for_each(|warning| tracing::warn!("declarative configuration: {warning}"));
                warnings.extend(review(handles, &loaded));
                warnings.extend(loaded.warnings(&handles.plugins));
                warnings.extend(loaded.advice(&handles.plugins));
                if let Err(rejection) = handles.ledger.check_room_for_all(&loaded.entities()) {
                    return reply::rejected(rejection);
                }
                if query.is_on("dry_run") {
                    let reply = config_reply::created(loaded.entities(), &handles.plugins);
                    return reply::with_notices(reply::with_dry_run(reply), &warnings);
                }
                let replaced = self.replace(handles, author, &loaded, digest, text_hash).await;
                // The response is prepared while another thread builds the snapshot.
                let replaced =
                    replaced.map(|revision| (config_reply::created(loaded.entities(), &handles.plugins), revision));
                pace::drop_all(loaded.checked);
                let (reply, revision) = match replaced {
                    Ok(replaced) => replaced,
                    Err(error) => return reply::store_failed(&error),
                };
                let mut reply = reply::with_notices(reply::with_revision(reply, revision), &warnings);
                reply.extensions_mut().insert(room);
                reply
            }
            Err(invalid) => {
                let reply = reply::joined_errors(StatusCode::BAD_REQUEST, &invalid.body(arguments.flatten_errors));
                reply::with_notices(reply, &invalid.suggestions())
            }
        }
    }

    /// Replaces the configuration by the node's own file, after a load in progress. The error is a report for the terminal.
    pub(crate) async fn load_file(&self, handles: &AdminHandles, file: &[u8]) -> Result<Revision, String> {
        let _load_lock = self.load_lock.lock().await;
        let room = handles.ledger.write_room();
        let checked = room.admit(|| load_with_digest(file, &handles.plugins, unix_s())).map_err(|it| it.message())?;
        let (mut loaded, digest) = checked.map_err(|invalid| invalid.report_on(file))?;
        let reviewed = review(handles, &loaded);
        for warning in loaded.fix_billing_dates().into_iter().chain(reviewed).chain(loaded.warnings(&handles.plugins)) {
            tracing::warn!("{warning}");
        }

        handles.ledger.check_room_for_all(&loaded.entities()).map_err(|rejection| rejection.message())?;

        let author = HistoryAuthor { actor: "reload".to_owned(), ..HistoryAuthor::default() };
        let replaced = self.replace(handles, &author, &loaded, digest, Some(hash_of_text(file))).await;
        pace::drop_all(loaded.checked);
        let revision = replaced.map_err(|error| error.to_string())?;
        if !room.is_empty() {
            handles.live.wait_for(revision).await;
        }
        Ok(revision)
    }

    /// Stores a checked configuration in place of the current one.
    async fn replace(
        &self,
        handles: &AdminHandles,
        author: &HistoryAuthor,
        loaded: &LoadedConfig,
        digest: SourceDigest,
        text_hash: Option<TextHash>,
    ) -> Result<Revision, StoreError> {
        let entities = handles.ledger.read(|catalog| with_history(catalog, loaded.entities(), author));
        let revision = handles.ledger.replace_source(entities, digest).await?;
        *self.last_text.locked() = text_hash.filter(|_| !loaded.checked.is_empty()).map(|hash| (revision, hash));
        Ok(revision)
    }
}

impl Write for JsonEscaping<'_> {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        let quoted = serde_json::to_vec(str::from_utf8(text).map_err(io::Error::other)?)?;
        self.0.write_all(&quoted[1..quoted.len() - 1]).map(|()| text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Returns the warnings about the protections that a new configuration ends, or that never apply in it.
fn review(AdminHandles { ledger, plugins, .. }: &AdminHandles, loaded: &LoadedConfig) -> Vec<String> {
    let current =
        ledger.read(|catalog| Vec::from_iter(ReviewedConfig::kinds().flat_map(|kind| catalog.all(kind)).cloned()));
    let new = ReviewedConfig::of(loaded.checked.iter().map(|checked| checked.entity()));
    new.warnings_after(RouteOrder::of(plugins), &ReviewedConfig::of(&current))
}

/// Returns the `entities` of a new configuration with the history, which gets an entry for them.
fn with_history(catalog: &Catalog, mut entities: Vec<Arc<Entity>>, author: &HistoryAuthor) -> Vec<Arc<Entity>> {
    let changes = history::of_replacement(catalog, &entities, author, unix_s());
    let mut draft = Draft::new(catalog, 0);
    draft.apply(&changes);
    for kind in [Kind::HISTORY_ENTRIES, Kind::HISTORY_PARTS] {
        entities.extend(catalog.all(kind).filter_map(|entity| draft.get(kind, entity.id())));
    }
    entities.extend(changes.into_iter().filter_map(|change| change.entity));
    entities
}

/// Extracts the configuration from a request. As in Kong, it is the body itself if that is a declarative document, else
/// the argument `config`, else the text of the body.
async fn submission(
    media: MediaType,
    headers: &HeaderMap,
    query: &QueryArguments,
    body: Bytes,
) -> Result<(Submission, Arguments), Reply> {
    let nothing = || reply::bad_request("expected a declarative configuration");
    let mut arguments =
        Arguments { check_hash: query.is_on("check_hash"), flatten_errors: query.is_on("flatten_errors") };
    if media == MediaType::Yaml || body.is_empty() {
        return if body.is_empty() { Err(nothing()) } else { Ok((Submission::Text(body), arguments)) };
    }
    let mut outline = match media {
        MediaType::Json => match Outline::of_json(&body) {
            Ok(outline) => outline,
            // As in Kong, an empty array counts as an empty object.
            Err(JsonProblem::NoObject) if body.trim_ascii() == b"[]" => Outline::default(),
            Err(JsonProblem::Syntax | JsonProblem::NoObject) => {
                let with_cause = |cause| reply::bad_request(&format!("Cannot parse JSON body: {cause}"));
                return Err(Outline::stray_text_in_json(&body).map_or_else(|| BodyError::Json.reply(), with_cause));
            }
            Err(JsonProblem::TooManyValues) => return Err(BodyError::TooManyValues.reply()),
        },
        _ => {
            let form = ParsedBody::read(media, headers, body.clone()).await.map_err(|error| error.reply())?;
            Outline::of_doc(form.into_doc()).map_err(|invalid| reply::bad_request(&invalid.message()))?
        }
    };
    arguments.check_hash |= take_flag(&mut outline.members, "check_hash");
    arguments.flatten_errors |= take_flag(&mut outline.members, "flatten_errors");
    let submission = match outline.members.remove("config") {
        _ if outline.members.contains_key("_format_version") => Submission::Document(outline),
        // The parser of forms has replaced the bytes that are not UTF-8.
        Some(Value::String(text)) if media == MediaType::Form && text.contains(char::REPLACEMENT_CHARACTER) => {
            return Err(reply::bad_request("the argument 'config' is not UTF-8 text: save the file as UTF-8"));
        }
        Some(Value::String(text)) => Submission::Text(Bytes::from(text)),
        // The body itself is the text, also if it is a form.
        _ => Submission::Text(body),
    };
    Ok((submission, arguments))
}

/// Removes a member from the document and returns whether its value means true, such as `1` or `"on"`.
fn take_flag(doc: &mut Doc, name: &str) -> bool {
    match doc.remove(name) {
        Some(Value::Bool(flag)) => flag,
        Some(Value::String(text)) => is_on(&text),
        Some(Value::Number(number)) => number.as_i64() == Some(1),
        _ => false,
    }
}

fn busy() -> Reply {
    let mut reply: Response<Bytes> =
        reply::message(StatusCode::TOO_MANY_REQUESTS, "Currently loading previous configuration");
    reply.headers_mut().insert(RETRY_AFTER, RETRY_AFTER_S);
    reply
}

fn hash_of_text(text: &[u8]) -> TextHash {
    let mut hash = Context::new(&SHA256);
    for part in text.chunks(HASHED_PER_STEP) {
        pace::yield_point();
        hash.update(part);
    }
    hash.finish().as_ref().to_vec()
}
