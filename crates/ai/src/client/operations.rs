//! Recognises the operations of OpenAI and Anthropic that no route type translates.
//!
//! A route can have any path, so a path counts only if no route for chats would plausibly have it.

use tidegate_plugin_kit::decode::json_object::JsonObject;

/// Path suffixes of provider operations that generate no text, although their request bodies look like a prompt.
const ENDINGS: [&str; 7] = [
    "/responses/input_tokens",
    "/responses/compact",
    "/messages/batches",
    "/images/generations",
    "/images/edits",
    "/audio/speech",
    "/realtime/client_secrets",
];
/// The same for ends that are ordinary words. They count unless the body is a chat.
const PLAIN_ENDINGS: [&str; 2] = ["/moderations", "/videos"];
/// The collections of stored results, each with the beginning of its ids.
const COLLECTIONS: [(&str, &str); 3] =
    [("/responses/", "resp_"), ("/chat/completions/", "chatcmpl"), ("/messages/batches/", "msgbatch_")];

/// Returns the end of a path that names such an operation.
pub(super) fn of_path<'p>(path: &'p str, body: Option<&JsonObject>) -> Option<&'p str> {
    let is_chat = body.is_some_and(|body| body.has("messages"));
    let mut endings = ENDINGS.iter().chain(PLAIN_ENDINGS.iter().filter(|_| !is_chat));
    let of_ending = endings.find_map(|ending| path.strip_suffix(ending));
    let of_result = || {
        COLLECTIONS.iter().find_map(|(collection, id_start)| {
            let (start, rest) = path.rsplit_once(collection)?;
            (rest.starts_with(id_start) || body.is_none()).then_some(start)
        })
    };
    path.get(of_ending.or_else(of_result)?.len() + 1..)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_operations_are_told_from_the_paths_of_routes() {
        for (path, body, expected) in [
            ("/v1/responses/input_tokens", r#"{"input": "a"}"#, Some("responses/input_tokens")),
            ("/ai/responses/compact", r#"{"input": "a"}"#, Some("responses/compact")),
            ("/v1/responses/resp_1/cancel", "{}", Some("responses/resp_1/cancel")),
            ("/v1/responses/1", "", Some("responses/1")),
            ("/v1/moderations", r#"{"input": "a"}"#, Some("moderations")),
            ("/moderations", r#"{"messages": []}"#, None),
            ("/responses/fast", r#"{"input": "a"}"#, None),
            ("/v1/responses", "", None),
        ] {
            assert_eq!(of_path(path, JsonObject::parse(&body.into()).as_ref()), expected, "{path}");
        }
    }
}
