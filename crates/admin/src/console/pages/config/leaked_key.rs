//! Finds an API key that was pasted, and replaces it. The key is posted, so that no URL has it.

use http::Method;
use maud::{Html, html};
use serde_json::json;
use tidegate_admin_http::reply;
use tidegate_entity::Kind;

use crate::answers::keys::KeySummary;
use crate::console::page::{Outcome, Page};
use crate::console::pages::config::kinds::{CONFIG_PATH, KindView};
use crate::console::pages::config::progress::require_writable;
use crate::console::pages::config::stored::{StoredEntities, if_match, new_key};
use crate::console::parts::{self, Tone, sentence};
use crate::console::visit::Visit;

const KEYS: Kind = Kind::KEYAUTH_CREDENTIALS;
/// Name of the hidden field that has the `ETag` of the key when the question was shown.
const TAG: &str = "_tag";

pub(super) fn form(visit: &Visit) -> Html {
    const LABEL: &str = "Paste an API key to find its owner";
    html! {
        @if visit.may_write() && visit.caller.sees_secrets(KEYS) && KindView::of(KEYS).is_some_and(|view| view.is_enabled(&visit.handles().plugins)) {
            form.search method="post" action={ (CONFIG_PATH) "/" (KEYS.name) "/find" } {
                (visit.csrf_field())
                input type="text" name="key" required autocomplete="off" autocapitalize="off" spellcheck="false"
                    placeholder=(LABEL) aria-label=(LABEL);
                button { "Find key" }
            }
        }
    }
}

/// POST of `/console/config/keyauth_credentials/find`. Leads to the key, or to the owner of an expired one.
pub(super) async fn find(visit: &Visit, view: &KindView) -> Outcome {
    let answer = visit.call(Method::POST, "/api-keys/lookup", Some(&json!({ "key": visit.field("key") }))).await;
    Ok(match answer.typed.as_deref().and_then(|body| body.downcast_ref::<KeySummary>()) {
        Some(key) if key.expired => Page::redirect(&format!("{CONFIG_PATH}/consumers/{}", key.consumer.id))
            .notice(Tone::Warn, "The key belongs to this consumer. It has expired, so no request passes with it."),
        Some(key) => Page::redirect(&view.page_path(key.id)).notice(Tone::Good, "This is the key that you pasted."),
        None => {
            let advice = "If you have only its last four characters, use the search.";
            Page::redirect(&view.list_path()).notice(Tone::Warn, &format!("{} {advice}", sentence(answer.message())))
        }
    })
}

/// `/console/config/keyauth_credentials/{id}/rotate`: asks, and after the POST shows the new key.
pub(super) async fn rotate(visit: &Visit, view: &'static KindView, id: &str) -> Outcome {
    require_writable(visit)?;
    let key = StoredEntities(visit).open(view, id)?;
    let content = if visit.is_post() {
        // A form that is sent twice must not replace the key that the first answer has shown.
        let condition = if_match(visit.field(TAG).unwrap_or_default());
        let path = view.api_entity(&key.doc);
        let answer = visit.call_with(Method::PATCH, &path, condition, Some(&json!({ "key": null }))).await.ok()?;
        html! {
            @for warning in reply::notices(&answer.headers) { (parts::notice(Tone::Warn, parts::text(warning))) }
            (new_key(answer.body["key"].as_str().unwrap_or_default(), answer.body["hash_key"] == true))
            div.row { a.button.primary href=(key.path()) { "Continue" } }
        }
    } else {
        html! {
            div.card.stack {
                p {
                    "The key " strong { (parts::name(&key.title)) } " stops working on all nodes, and a new one takes its "
                    "place, with the same name, tags and expiry. Its client gets status 401 until it has the new key."
                }
                p.hint { "To let both work for a while, add a second key to the consumer instead, and give this one a ttl." }
                (visit.post_form(&format!("{}/rotate", key.path()), html! {
                    input type="hidden" name=(TAG) value=(key.tag);
                    div.row { button.danger { "Rotate API key" } a.button href=(key.path()) { "Cancel" } }
                }))
            }
        }
    };
    Ok(key.action_page("Rotate", html! { div.stack.question { (content) } }))
}
