//! The server of a model, and the dialect, the path and the headers of a request to it.

use std::sync::Arc;

use http::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::{AsciiSet, utf8_percent_encode};
use tidegate_core::plugin::tools::http_url::HttpUrl;
use tidegate_entity::syntax::path;
use tidegate_plugin_kit::aws::aws_host;
use tidegate_plugin_kit::aws::environment::AwsEnvironment;
use tidegate_plugin_kit::aws::signature::ENCODED;
use tidegate_plugin_kit::decode::header_config::header_value;

use crate::client::error::{ANTHROPIC_VERSION, ClientFormat};
use crate::client::request::{Api, ModelRequest};
use crate::model::options::{ModelConfig, ModelOptions, Provider};
use crate::model_rules::ModelRules;
use crate::model_rules::rule::{TokenLimitField, Vendor};
use crate::provider::Dialect;
use crate::provider::members::Recipient;

/// The characters that are encoded in the name of a model, where it may span several segments or has a version.
const ENCODED_IN_NAME: &AsciiSet = &ENCODED.remove(b'/').remove(b'@');
/// The first version of Azure's API that has `stream_options` and `max_completion_tokens`.
const AZURE_CURRENT: &str = "2024-09";

/// A model whose config has no templates any more.
pub(crate) struct Model {
    pub provider: Provider,
    /// `None`: clients name the model.
    pub name: Option<Arc<str>>,
    pub options: ModelOptions,
    /// `upstream_url`, or the server of the provider.
    pub url: HttpUrl,
    /// The region of AWS, for Bedrock.
    pub region: Option<String>,
    /// The headers that the options ask for.
    pub headers: HeaderMap,
}

impl Model {
    pub(crate) fn new(ModelConfig { provider, name, options }: ModelConfig) -> Result<Self, String> {
        let from_environment = || AwsEnvironment { variable: &environment_variable }.region();
        let region =
            (provider == Provider::Bedrock).then(|| options.bedrock.aws_region.clone().or_else(from_environment));
        let region = region.flatten();
        let mut headers = HeaderMap::new();
        let url = match &options.upstream_url {
            Some(url) => url.clone(),
            None => format!("https://{}", default_host(provider, &options, region.as_deref())?),
        };
        let url = HttpUrl::parse(&url, true).map_err(|reason| format!("model.options: {reason}"))?;
        headers.extend(url.authorization.clone().map(|value| (http::header::AUTHORIZATION, value)));
        if let Some(version) = options.anthropic_version.as_deref().filter(|_| provider == Provider::Anthropic) {
            headers.insert(&ANTHROPIC_VERSION, header_value(version)?);
        }
        let flags =
            [("x-use-cache", options.huggingface.use_cache), ("x-wait-for-model", options.huggingface.wait_for_model)];
        for (name, flag) in flags.into_iter().filter(|_| provider == Provider::HuggingFace) {
            let value = flag.map(|flag| HeaderValue::from_static(if flag { "true" } else { "false" }));
            headers.extend(value.map(|value| (HeaderName::from_static(name), value)));
        }
        Ok(Self { provider, name: name.map(Arc::from), options, url, region, headers })
    }

    /// Returns the dialect in which a request is sent.
    pub(crate) fn dialect(&self, request: &ModelRequest) -> Dialect {
        let is = |format: &Option<String>, name: &str| format.as_deref() == Some(name);
        let own = match self.provider {
            Provider::Llama2 if is(&self.options.llama2_format, "ollama") => Dialect::Ollama,
            Provider::Llama2 if is(&self.options.llama2_format, "raw") => Dialect::LlamaRaw,
            Provider::Mistral if is(&self.options.mistral_format, "ollama") => Dialect::Ollama,
            Provider::HuggingFace if request.api == Api::Completions => Dialect::HuggingFace,
            Provider::Cohere if request.body.has("tools") || self.is_cohere_v2(request.api) => Dialect::CohereTools,
            Provider::Cohere => Dialect::Cohere,
            Provider::Anthropic => Dialect::Anthropic,
            Provider::Gemini => Dialect::Gemini,
            Provider::Bedrock => Dialect::Bedrock,
            Provider::OpenAi | Provider::Azure | Provider::Mistral | Provider::Llama2 | Provider::HuggingFace => {
                Dialect::OpenAi
            }
        };
        Dialect::of(request.api).filter(|_| request.is_preserved).unwrap_or(own)
    }

    /// Whether the provider has another API than the request.
    pub(crate) fn translates(&self, request: &ModelRequest) -> bool {
        Dialect::of(request.api).is_some_and(|native| native != self.dialect(request))
    }

    /// Whether `drop_fields` lists a member.
    pub(crate) fn drops(&self, member: &str) -> bool {
        self.options.drop_fields.iter().flatten().any(|name| name == member)
    }

    /// Returns the column of the table of members for a request in this dialect to a model with these rules.
    pub(crate) fn recipient(&self, dialect: Dialect, api: Api, rules: &ModelRules) -> Recipient {
        match (dialect, self.provider) {
            (Dialect::OpenAi, Provider::Mistral) => Recipient::Mistral,
            (Dialect::OpenAi, Provider::OpenAi) if self.options.upstream_url.is_none() => Recipient::OpenAi,
            (Dialect::OpenAi, _) if rules.vendor() == Some(Vendor::OpenAi) => Recipient::OpenAi,
            (Dialect::OpenAi, _) => Recipient::Compatible,
            (Dialect::Anthropic, _) if api != Api::Completions => Recipient::Anthropic,
            (Dialect::Gemini, _) => Recipient::Gemini,
            (Dialect::Bedrock, _) => Recipient::Bedrock,
            (Dialect::CohereTools, _) => Recipient::Cohere,
            (Dialect::Cohere, _) => Recipient::CohereV1,
            (Dialect::Ollama, _) => Recipient::Ollama,
            (Dialect::Anthropic | Dialect::HuggingFace | Dialect::LlamaRaw, _) => Recipient::Text,
        }
    }

    /// Returns the path of a request for the model `name`. `received`: the path of the client's request.
    pub(crate) fn path(&self, request: &ModelRequest, name: &str, received: &[u8]) -> Result<String, String> {
        let dialect = self.dialect(request);
        // These servers answer at their root.
        let has_path = self.url.path != "/" || dialect == Dialect::LlamaRaw;
        let has_path = has_path || (dialect == Dialect::HuggingFace && self.options.upstream_url.is_some());
        // Servers name such a URL as the `base_url` for a library.
        let base = self.url.path.trim_end_matches('/').rsplit_once('/').filter(|(_, version)| match dialect {
            Dialect::HuggingFace | Dialect::LlamaRaw => false,
            Dialect::Gemini => matches!(*version, "v1" | "v1beta" | "v1beta1"),
            Dialect::Cohere | Dialect::CohereTools => matches!(*version, "v1" | "v2"),
            _ => *version == "v1",
        });
        // As in Kong, the URL of Hugging Face is that of a model, which has its chats below it.
        let is_of_model = self.provider == Provider::HuggingFace
            && matches!(request.api, Api::Chat | Api::Messages)
            && !self.url.path.trim_end_matches('/').ends_with("/chat/completions");
        let path = match &self.options.upstream_path {
            Some(path) => format!("/{}", path::escape(path.trim_start_matches('/').as_bytes())),
            None if request.is_preserved => return Ok(path::escape(received).into_owned()),
            None if is_of_model && base.is_none() => {
                [self.url.path.trim_end_matches('/'), &self.default_path(dialect, request.api, name)?].concat()
            }
            None if has_path && base.is_none() => self.url.path.clone(),
            None => match (base, self.default_path(dialect, request.api, name)?) {
                (None, usual) => usual,
                (Some((base, version)), usual) => match usual[1..].split_once('/') {
                    Some((_, operation)) if dialect == Dialect::Gemini => format!("{base}/{version}/{operation}"),
                    _ => [base, &usual].concat(),
                },
            },
        };
        Ok(if request.is_preserved { path } else { with_operation(path, request, dialect) })
    }

    /// Whether the provider counts the tokens of a request in this format.
    pub(crate) fn counts_tokens(&self, format: ClientFormat) -> bool {
        match format {
            ClientFormat::OpenAi => false,
            ClientFormat::Anthropic => self.provider == Provider::Anthropic,
            ClientFormat::Gemini => self.provider == Provider::Gemini,
            ClientFormat::Bedrock => self.provider == Provider::Bedrock,
        }
    }

    /// Returns the path that the config has, which may name a model.
    pub(crate) fn configured_path(&self) -> &str {
        self.options.upstream_path.as_deref().unwrap_or(&self.url.path)
    }

    fn default_path(&self, dialect: Dialect, api: Api, name: &str) -> Result<String, String> {
        let encoded = |text: &str, set| match text.split('/').any(|segment| matches!(segment, "" | "." | "..")) {
            true => Err(format!("'{text}' cannot be part of a path")),
            false => Ok(utf8_percent_encode(text, set).to_string()),
        };
        let option = |text: &Option<String>| encoded(text.as_deref().unwrap_or_default(), ENCODED);
        let operation = match api {
            Api::Completions => "completions",
            Api::Responses => "responses",
            Api::Embeddings => "embeddings",
            _ => "chat/completions",
        };
        let either =
            |chat: &str, completion: &str| (if api == Api::Completions { completion } else { chat }).to_owned();
        let vertex = &self.options.gemini;
        Ok(match (dialect, self.provider) {
            (Dialect::OpenAi, Provider::Azure) if self.is_azure_v1() => format!("/v1/{operation}"),
            (Dialect::OpenAi, Provider::Azure) if api == Api::Responses => "/openai/responses".to_owned(),
            (Dialect::OpenAi, Provider::Azure) => {
                format!("/openai/deployments/{}/{operation}", option(&self.options.azure_deployment_id)?)
            }
            (Dialect::OpenAi, Provider::HuggingFace)
                if self.options.upstream_url.is_none() && matches!(api, Api::Embeddings) =>
            {
                format!("/hf-inference/models/{}/v1/{operation}", encoded(name, ENCODED_IN_NAME)?)
            }
            (Dialect::OpenAi, _) => format!("/v1/{operation}"),
            (Dialect::Anthropic, _) => either("/v1/messages", "/v1/complete"),
            (Dialect::Gemini, _) => {
                let start = match vertex.project_id {
                    None => "/v1beta".to_owned(),
                    Some(_) => {
                        let project = option(&vertex.project_id)?;
                        let location = option(&vertex.location_id)?;
                        format!("/v1/projects/{project}/locations/{location}/publishers/google")
                    }
                };
                format!(
                    "{start}/models/{}:generateContent",
                    encoded(name.trim_start_matches("models/"), ENCODED_IN_NAME)?
                )
            }
            (Dialect::Bedrock, _) => format!("/model/{}/converse", encoded(name, ENCODED)?),
            (Dialect::Cohere, _) => either("/v1/chat", "/v1/generate"),
            (Dialect::CohereTools, _) => "/v2/chat".to_owned(),
            (Dialect::Ollama, _) => either("/api/chat", "/api/generate"),
            (Dialect::HuggingFace | Dialect::LlamaRaw, _) => {
                format!("/hf-inference/models/{}", encoded(name, ENCODED_IN_NAME)?)
            }
        })
    }

    /// Whether the server accepts `stream_options`. Mistral refuses it, and reports the usage anyway.
    pub(crate) fn has_stream_options(&self) -> bool {
        self.provider != Provider::Mistral && !self.is_old_azure() && !self.drops("stream_options")
    }

    /// Returns the name that the server needs for the limit of a chat's answer; `None` if it takes both names.
    pub(crate) fn max_tokens_name(&self, rules: &ModelRules) -> Option<&'static str> {
        let of_server = match self.provider {
            Provider::OpenAi if self.options.upstream_url.is_some() => None,
            Provider::OpenAi | Provider::Azure if !self.is_old_azure() => Some(TokenLimitField::MaxCompletionTokens),
            _ => Some(TokenLimitField::MaxTokens),
        };
        rules.max_tokens_field().or(of_server).map(TokenLimitField::name)
    }

    /// Whether the server is one of OpenAI or Azure, and not another one with their API.
    pub(crate) fn is_hosted_by_openai(&self) -> bool {
        let host = &*self.url.remote.host;
        self.provider == Provider::Azure || host == "api.openai.com" || host.ends_with(".api.openai.com")
    }

    pub(crate) fn is_vertex(&self) -> bool {
        self.options.gemini.project_id.is_some() || self.url.remote.host.ends_with("aiplatform.googleapis.com")
    }

    fn is_old_azure(&self) -> bool {
        self.provider == Provider::Azure
            && self.options.azure_api_version.as_deref() < Some(AZURE_CURRENT)
            && !self.is_azure_v1()
    }

    /// Whether the URL is that of Azure's API without dated versions, in which the body names the deployment.
    pub(crate) fn is_azure_v1(&self) -> bool {
        let path = || self.url.path.trim_end_matches('/');
        self.provider == Provider::Azure && (path().ends_with("/v1") || path().contains("/openai/v1/"))
    }

    fn is_cohere_v2(&self, api: Api) -> bool {
        let path = self.url.path.trim_end_matches('/');
        path.ends_with("/v2/chat") || (path.ends_with("/v2") && api != Api::Completions)
    }
}

/// Changes the path of a chat to that for a whole answer, for a stream, or for the counting of tokens.
fn with_operation(path: String, request: &ModelRequest, dialect: Dialect) -> String {
    let operations = [[":generateContent", ":streamGenerateContent"], ["/converse", "/converse-stream"]];
    let found = operations.iter().find_map(|names| {
        let start = names.iter().find_map(|name| path.strip_suffix(name))?;
        Some((start, names[usize::from(request.is_stream)]))
    });
    let (start, generating) = found.unwrap_or((&path, ""));
    let operation = match dialect {
        _ if request.api != Api::Free => generating,
        Dialect::Gemini => ":countTokens",
        Dialect::Bedrock => "/count-tokens",
        _ => "/count_tokens",
    };
    [start, operation].concat()
}

fn default_host(provider: Provider, options: &ModelOptions, region: Option<&str>) -> Result<String, String> {
    Ok(match provider {
        Provider::OpenAi => "api.openai.com",
        Provider::Anthropic => "api.anthropic.com",
        Provider::Cohere => "api.cohere.com",
        Provider::Mistral => "api.mistral.ai",
        Provider::HuggingFace => "router.huggingface.co",
        Provider::Gemini => options.gemini.api_endpoint.as_deref().unwrap_or("generativelanguage.googleapis.com"),
        Provider::Azure => {
            return Ok(format!("{}.openai.azure.com", options.azure_instance.as_deref().unwrap_or_default()));
        }
        Provider::Bedrock => return Ok(aws_host("bedrock-runtime", region.ok_or(NO_REGION)?)),
        Provider::Llama2 => return Err("set model.options.upstream_url for llama2".to_owned()),
    }
    .to_owned())
}

pub(crate) const NO_REGION: &str = "set model.options.bedrock.aws_region, or AWS_REGION in the environment";

/// Returns a variable of the process. Unit tests have none, so that they use no region or credentials of the machine.
pub(super) fn environment_variable(name: &str) -> Option<String> {
    if cfg!(test) { None } else { std::env::var(name).ok() }
}
