//! The request of a client: which API it is for, and the few members that the gateway reads and sets.

use bytes::Bytes;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use tidegate_entity::syntax::excerpt::shorten;
use tidegate_plugin_kit::decode::json_object::{JsonObject, elements};

use crate::client::billing;
use crate::client::error::ClientFormat;
use crate::client::operations;

const NO_PROMPTS: &str = "request body doesn't contain valid prompts";
const AMBIGUOUS_NAMES: &str = "the request body must have at most 200 fields, with different names in ASCII and without escapes: remove the others";

/// The option `route_type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub(crate) enum RouteType {
    #[serde(rename = "llm/v1/chat")]
    Chat,
    #[serde(rename = "llm/v1/completions")]
    Completions,
    #[serde(rename = "llm/v1/responses")]
    Responses,
    #[serde(rename = "llm/v1/embeddings")]
    Embeddings,
    #[serde(rename = "preserve")]
    Preserve,
}

/// The API that a request is written for. The first four are OpenAI's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Api {
    Chat,
    Completions,
    Responses,
    Embeddings,
    /// Anthropic's.
    Messages,
    Gemini,
    /// Converse.
    Bedrock,
    /// An operation that generates nothing: a read, or the counting of tokens.
    Free,
    /// Any other operation under `preserve`.
    Unknown,
}

/// A parameter that each API names in its own way.
#[derive(Clone, Copy)]
pub(crate) enum Parameter {
    MaxTokens,
    Temperature,
    TopP,
    TopK,
}

/// What a client has sent.
#[derive(Clone)]
pub(crate) struct ReceivedBody {
    /// `None`: the body is too long to be read.
    pub text: Option<Bytes>,
    /// `None`: the body is no JSON object.
    pub object: Option<JsonObject>,
    /// The model in the body or in the path.
    pub model: Option<String>,
    /// The decoded path, without a slash at its end.
    path: String,
    /// The API that the method and the path name.
    addressed: Api,
    /// Whether the path asks for a stream.
    is_stream_path: bool,
    /// Whether the method changes nothing.
    is_read: bool,
}

/// A request that fits the route type of a target.
pub(crate) struct ModelRequest {
    pub api: Api,
    pub body: JsonObject,
    /// As in `ReceivedBody`.
    pub text: Option<Bytes>,
    pub model: Option<String>,
    /// As in `ReceivedBody`.
    pub path: String,
    pub is_stream: bool,
    /// The most tokens that the client wants in one answer.
    pub max_tokens: Option<u64>,
    /// Number of answers that the model generates.
    pub answers: u64,
    /// Whether the route type is `preserve`.
    pub is_preserved: bool,
}

impl RouteType {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Chat => "llm/v1/chat",
            Self::Completions => "llm/v1/completions",
            Self::Responses => "llm/v1/responses",
            Self::Embeddings => "llm/v1/embeddings",
            Self::Preserve => "preserve",
        }
    }
}

impl Api {
    /// Returns the format of errors, if the API determines it.
    pub(crate) fn format(self) -> Option<ClientFormat> {
        match self {
            Self::Chat | Self::Completions | Self::Responses | Self::Embeddings => Some(ClientFormat::OpenAi),
            Self::Messages => Some(ClientFormat::Anthropic),
            Self::Gemini => Some(ClientFormat::Gemini),
            Self::Bedrock => Some(ClientFormat::Bedrock),
            Self::Free | Self::Unknown => None,
        }
    }

    /// Returns the member that contains the parameters, unless that is the body itself, and the name of a parameter.
    fn place_of(self, parameter: Parameter) -> Option<(Option<&'static str>, &'static str)> {
        let (parent, names) = match self {
            Self::Chat | Self::Completions | Self::Messages => (None, ["max_tokens", "temperature", "top_p", "top_k"]),
            Self::Responses => (None, ["max_output_tokens", "temperature", "top_p", ""]),
            Self::Gemini => (Some("generationConfig"), ["maxOutputTokens", "temperature", "topP", "topK"]),
            Self::Bedrock => (Some("inferenceConfig"), ["maxTokens", "temperature", "topP", ""]),
            Self::Embeddings | Self::Free | Self::Unknown => return None,
        };
        Some((parent, names[parameter as usize])).filter(|(_, name)| !name.is_empty())
    }

    /// Whether the model generates tokens.
    pub(crate) fn has_output(self) -> bool {
        self.place_of(Parameter::MaxTokens).is_some()
    }
}

impl ReceivedBody {
    /// `path` is empty for a request that the gateway makes itself.
    pub(crate) fn new(text: Option<Bytes>, path: &str, is_read: bool) -> Self {
        let object = text.as_ref().and_then(JsonObject::parse);
        Self { text, object, model: None, path: String::new(), addressed: Api::Unknown, is_stream_path: false, is_read }
            .sent_to(path)
    }

    /// Returns the same body as a request to this path.
    pub(crate) fn sent_to(self, path: &str) -> Self {
        const ENDINGS: [(&str, Api); 12] = [
            ("/chat/completions", Api::Chat),
            ("/completions", Api::Completions),
            ("/responses", Api::Responses),
            ("/embeddings", Api::Embeddings),
            ("/messages", Api::Messages),
            (":generateContent", Api::Gemini),
            (":streamGenerateContent", Api::Gemini),
            ("/converse", Api::Bedrock),
            ("/converse-stream", Api::Bedrock),
            ("/count_tokens", Api::Free),
            ("/count-tokens", Api::Free),
            (":countTokens", Api::Free),
        ];
        let decoded = percent_encoding::percent_decode_str(path).decode_utf8_lossy();
        // Some servers ignore what follows these marks.
        let path = decoded.split([';', '?', '#']).next().unwrap_or_default().trim_end_matches('/');
        let found = ENDINGS.iter().find_map(|(ending, api)| Some((path.strip_suffix(ending)?, *ending, *api)));
        let (start, ending, api) = found.unwrap_or((path, "", Api::Unknown));
        let model = match (api, ending) {
            (Api::Gemini | Api::Bedrock, _) | (_, "/count-tokens" | ":countTokens") => {
                start.split_once("/models/").or(start.split_once("/model/")).map(|(_, name)| name.to_owned())
            }
            _ => self.object.as_ref().and_then(|object| object.text("model")),
        };
        let model = model.filter(|name| !name.is_empty());
        let addressed = if self.is_read { Api::Free } else { api };
        Self { model, path: path.to_owned(), addressed, is_stream_path: ending.contains("stream"), ..self }
    }

    /// Whether the request asks for the number of tokens in its prompt.
    pub(crate) fn counts_tokens(&self) -> bool {
        self.addressed == Api::Free && self.object.is_some()
    }

    /// Returns the operation in the path, unless it is a chat or counts tokens in a way that routes for chats forward. Its
    /// body may look like that of a chat.
    fn other_operation(&self, format: ClientFormat) -> Option<&str> {
        match format {
            ClientFormat::OpenAi if self.counts_tokens() && !self.is_read => {
                return self.path.rsplit(['/', ':']).next();
            }
            ClientFormat::OpenAi | ClientFormat::Anthropic => {
                return operations::of_path(&self.path, self.object.as_ref());
            }
            ClientFormat::Gemini | ClientFormat::Bedrock => {}
        }

        let (start, last) = self.path.rsplit_once('/').filter(|_| self.addressed == Api::Unknown)?;
        let is_other = match format {
            ClientFormat::Gemini if start.ends_with("/models") => return Some(last.rsplit_once(':')?.1),
            ClientFormat::Gemini => last == "cachedContents",
            ClientFormat::Bedrock => {
                last == "async-invoke"
                    || (last.starts_with("invoke")
                        && (start.contains("/model/") || start.ends_with("/guardrail-checks")))
                    || (last == "apply" && start.contains("/guardrail/"))
            }
            ClientFormat::OpenAi | ClientFormat::Anthropic => false,
        };
        is_other.then_some(last)
    }

    /// Returns the API of the request on a route of this type. The errors are Kong's.
    fn api(&self, route_type: RouteType, format: ClientFormat) -> Result<Api, String> {
        let incompatible = |found: &str| {
            Err(format!("[{found}] message format is not compatible with [{}] route type", route_type.name()))
        };
        let takes_messages = match route_type {
            RouteType::Preserve => self.addressed.format().is_none_or(|own| own == ClientFormat::Anthropic),
            other => other == RouteType::Chat,
        };
        if format == ClientFormat::Anthropic && !takes_messages {
            return incompatible("anthropic");
        }
        if let Some(operation) = self.other_operation(format).filter(|_| route_type != RouteType::Preserve) {
            return Err(format!(
                "a route of the type {} does not have the operation '{}': send a chat, or use a route of the type preserve",
                route_type.name(),
                shorten(operation)
            ));
        }
        let body = match (route_type, &self.object) {
            (RouteType::Preserve, _) if billing::is_free(&self.path) => return Ok(Api::Free),
            (RouteType::Preserve, None) if self.addressed != Api::Free => return Ok(Api::Unknown),
            (RouteType::Preserve, _) => return Ok(self.addressed),
            (_, Some(body)) => body,
            (_, None) => {
                let object = self.text.as_ref().filter(|text| text.trim_ascii_start().starts_with(b"{"));
                let is_object = object.is_some_and(|text| serde_json::from_slice::<IgnoredAny>(text).is_ok());
                return Err(if is_object { AMBIGUOUS_NAMES } else { NO_PROMPTS }.to_owned());
            }
        };
        // Both have their prompt in `input`, so only the path distinguishes them.
        for (api, found) in [(Api::Responses, RouteType::Responses), (Api::Embeddings, RouteType::Embeddings)] {
            if self.addressed == api && route_type != found && body.has("input") {
                return incompatible(found.name());
            }
        }
        let has_list = |name| {
            body.raw(name).is_some_and(|text| text.starts_with(b"[") && !text[1..].trim_ascii().starts_with(b"]"))
        };
        let has_prompt = has_list("prompt") || body.raw("prompt").is_some_and(|text| text.starts_with(b"\""));
        let (api, is_valid) = match (format, route_type) {
            (ClientFormat::Anthropic, _) if self.counts_tokens() => (Api::Free, has_list("messages")),
            (ClientFormat::Anthropic, _) => (Api::Messages, has_list("messages")),
            (ClientFormat::Gemini | ClientFormat::Bedrock, _) if self.counts_tokens() => (Api::Free, true),
            (ClientFormat::Gemini, _) => (Api::Gemini, body.has("contents")),
            (ClientFormat::Bedrock, _) => (Api::Bedrock, has_list("messages")),
            (ClientFormat::OpenAi, RouteType::Responses) => (Api::Responses, body.has("input") || body.has("prompt")),
            (ClientFormat::OpenAi, RouteType::Embeddings) => (Api::Embeddings, body.has("input")),
            (ClientFormat::OpenAi, _) => {
                let (api, found) = match (has_list("messages"), has_prompt) {
                    (true, true) => return Err("request matches multiple LLM request formats".to_owned()),
                    (true, false) => (Api::Chat, RouteType::Chat),
                    (false, true) => (Api::Completions, RouteType::Completions),
                    (false, false) => return Err(NO_PROMPTS.to_owned()),
                };
                if found != route_type {
                    return incompatible(found.name());
                }
                (api, true)
            }
        };
        if is_valid { Ok(api) } else { Err(NO_PROMPTS.to_owned()) }
    }
}

impl ModelRequest {
    pub(crate) fn new(received: ReceivedBody, route_type: RouteType, format: ClientFormat) -> Result<Self, String> {
        let api = received.api(route_type, format)?;
        let mut body = received.object.unwrap_or_default();
        if api == Api::Gemini {
            use_camel_case(&mut body)?;
        }
        let is_stream = match api {
            Api::Gemini | Api::Bedrock => received.is_stream_path,
            Api::Embeddings | Api::Free | Api::Unknown => false,
            _ => body.read("stream", "true or false")?.unwrap_or(false),
        };
        let (max_tokens, answers) = output_size(api, &body)?;
        let text = received.text;
        let model = received.model;
        let is_preserved = route_type == RouteType::Preserve;
        Ok(Self { api, body, text, model, path: received.path, is_stream, max_tokens, answers, is_preserved })
    }

    /// Sets a parameter, if the API has it.
    pub(crate) fn set(&mut self, parameter: Parameter, value: impl Serialize) {
        match self.api.place_of(parameter) {
            None => {}
            Some((None, name)) => self.body.set(name, value),
            Some((Some(parent), name)) => {
                let mut parameters = self.body.object(parent).unwrap_or_default();
                parameters.set(name, value);
                self.body.set_raw(parent, parameters.encode());
            }
        }
    }

    /// Limits each answer to this many tokens, under the name that the client has used.
    pub(crate) fn set_max_tokens(&mut self, tokens: u64) {
        self.max_tokens = Some(tokens);
        let has_newer_name = self.api == Api::Chat && self.body.has("max_completion_tokens");
        // With llama.cpp, these would take precedence in every API.
        self.body.remove("n_predict");
        self.body.remove("max_completion_tokens");
        if has_newer_name {
            self.body.remove("max_tokens");
            self.body.set("max_completion_tokens", tokens);
        } else {
            self.set(Parameter::MaxTokens, tokens);
        }
    }

    /// Whether the client has asked for the usage at the end of a stream of OpenAI's format.
    pub(crate) fn wants_usage(&self) -> bool {
        let options = self.body.object("stream_options");
        options.is_some_and(|options| options.raw("include_usage").is_some_and(|value| &value[..] == b"true"))
    }

    /// Whether the provider bills the request by the end of its response.
    pub(crate) fn is_billed_at_once(&self) -> bool {
        !billing::is_deferred(&self.body)
            && (self.api != Api::Unknown || billing::answers_at_once(&self.path, &self.body))
    }
}

/// Returns the client's limit for the tokens of one answer, and the number of answers.
fn output_size(api: Api, body: &JsonObject) -> Result<(Option<u64>, u64), String> {
    let Some((parent, name)) = api.place_of(Parameter::MaxTokens) else { return Ok((None, 1)) };
    let nested = match parent.filter(|parent| body.has(parent)) {
        Some(parent) => Some(body.object(parent).ok_or_else(|| format!("'{parent}' must be an object"))?),
        None => None,
    };
    // Some servers take a number below 1 for no limit.
    let count = |name| {
        let number: Option<f64> = nested.as_ref().unwrap_or(body).read(name, "a number")?;
        Ok::<_, String>(number.filter(|number| *number >= 1.0).map(|number| u64::from(number as u32)))
    };
    let prompts = body.raw("prompt").filter(|_| api == Api::Completions).and_then(elements).unwrap_or_default();
    // A list of numbers is one prompt, in tokens.
    let prompts = prompts.iter().filter(|prompt| !prompt.first().is_some_and(u8::is_ascii_digit)).count() as u64;
    let choices = count("n")?.max(count("best_of")?).max(count("n_cmpl")?).max(count("candidateCount")?);
    let newer = if api == Api::Chat { count("max_completion_tokens")? } else { None };
    Ok((newer.or(count(name)?), choices.unwrap_or(1).saturating_mul(prompts.max(1))))
}

/// Renames the members of a request to Gemini that the gateway reads, because Gemini also accepts their snake case.
fn use_camel_case(body: &mut JsonObject) -> Result<(), String> {
    let rename = |object: &mut JsonObject, snake: &str, camel: &str| match object.remove(snake) {
        Some(_) if object.has(camel) => Err(format!("send '{camel}' or '{snake}', not both")),
        value => {
            value.into_iter().for_each(|value| object.set_raw(camel, value));
            Ok(())
        }
    };
    rename(body, "generation_config", "generationConfig")?;
    rename(body, "system_instruction", "systemInstruction")?;
    if let Some(mut parameters) = body.object("generationConfig") {
        rename(&mut parameters, "max_output_tokens", "maxOutputTokens")?;
        rename(&mut parameters, "candidate_count", "candidateCount")?;
        body.set_raw("generationConfig", parameters.encode());
    }
    Ok(())
}
