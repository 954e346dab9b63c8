//! Copies the parts of a request that the rules of its operation concern, as the service would receive them.

use bytes::Bytes;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE, COOKIE};
use http::{HeaderName, Method};
use smallvec::SmallVec;
use tidegate_core::plugin::Exchange;
use tidegate_plugin_kit::decode::body::{has_foreign_charset, multipart_boundary};
use tidegate_plugin_kit::decode::content_coding::ContentCoding;
use tidegate_plugin_kit::decode::request_headers::{is_hop_by_hop, spelled_values};

use crate::request::form_outline::{FormGap, FormOutline};
use crate::request::media::{BodyFormat, MediaType};
use crate::request::rejection::{Rejection, RejectionKind};
use crate::request::rules::{BodyPresence, BodyRule, CheckOptions, ParameterPlace, RequestRules};

/// Maximum length in bytes of a body that is validated, before and after its decompression.
pub(crate) const BODY_BYTES_MAX: usize = 8 << 20;
/// The headers that say how a request is transported. The service gets others, or none.
const TRANSPORT_HEADERS: [&str; 7] =
    ["host", "connection", "keep-alive", "te", "transfer-encoding", "upgrade", "expect"];

pub(crate) struct RequestInput {
    /// The position of the operation in `RequestRules::operations`.
    pub operation: usize,
    /// The names and the values of the parameters in the path, still percent-encoded.
    pub path_values: Vec<(String, String)>,
    pub query: Vec<u8>,
    /// The lines of the headers that are parameters, and those of `Cookie`.
    pub headers: Vec<(HeaderName, String)>,
    /// Whether the client has sent a header that `CheckOptions::other_headers` does not allow.
    pub has_other_header: bool,
    pub body: BodyInput,
}

#[derive(Default)]
pub(crate) struct BodyInput {
    pub is_required: bool,
    /// Whether the request has a `Content-Type`, with which an empty body is an empty text, form or file.
    pub has_type: bool,
    /// What to do with a body that is not empty. `None`: let it pass.
    pub reading: Option<Result<BodyReading, Rejection>>,
    /// `None` if it is longer than `wanted_bytes`, or was not read.
    pub content: Option<Bytes>,
    /// What `content` lacks, if it is the outline of a form.
    pub gaps: Vec<FormGap>,
}

pub(crate) struct BodyReading {
    /// The position in `BodyRule::media`.
    pub media: usize,
    pub format: BodyFormat,
    pub coding: ContentCoding,
    /// Those of the `Content-Type` of a multipart body.
    pub parameters: String,
}

impl RequestInput {
    /// Copies all but the content of the body.
    pub(crate) fn of(
        exchange: &Exchange<'_>,
        rules: &RequestRules,
        (operation, path_values): (usize, Vec<(String, String)>),
        options: &CheckOptions,
    ) -> Self {
        let own = &rules.operations[operation];
        let mut headers = Vec::new();
        let mut reads_query = options.refuses_other_query;
        for rule in own.parameters.iter().filter(|rule| options.checks(&rule.place)) {
            let name = match &rule.place {
                ParameterPlace::Header(name) => name,
                ParameterPlace::Cookie => &COOKIE,
                ParameterPlace::Query | ParameterPlace::Querystring => {
                    reads_query = true;
                    continue;
                }
                ParameterPlace::Path => continue,
            };
            if headers.iter().all(|(copied, _)| copied != name) {
                let lines = forwarded_values(exchange, name);
                headers.extend(lines.map(|line| (name.clone(), String::from_utf8_lossy(line).into_owned())));
            }
        }

        let has_other_header = options.other_headers.as_ref().is_some_and(|others| {
            let is_parameter = |name: &HeaderName| {
                own.parameters.iter().any(|rule| match &rule.place {
                    ParameterPlace::Header(own) => own == name,
                    place => *place == ParameterPlace::Cookie && name == COOKIE,
                })
            };
            // Headers that plugins have added are not the client's mistake.
            exchange.request.header_map().keys().any(|name| {
                let text = name.as_str();
                let is_listed = others.iter().any(|other| other == text) || TRANSPORT_HEADERS.contains(&text);
                !is_listed && !is_parameter(name) && !rules.is_credential(text)
            })
        });

        let query = if reads_query { exchange.query().to_vec() } else { Vec::new() };
        let body = own.body.as_ref().filter(|_| options.checks_body).map(|rule| BodyInput::of(exchange, rule));
        Self { operation, path_values, query, headers, has_other_header, body: body.unwrap_or_default() }
    }
}

impl BodyInput {
    fn of(exchange: &Exchange<'_>, rule: &BodyRule) -> Self {
        let is_required = match rule.presence {
            BodyPresence::ByMethod => {
                !matches!(*exchange.method(), Method::GET | Method::HEAD | Method::DELETE | Method::OPTIONS)
            }
            presence => presence == BodyPresence::Required,
        };
        let lines = SmallVec::<[_; 2]>::from_iter(forwarded_values(exchange, &CONTENT_TYPE).take(2));
        let reading = reading(exchange, &lines, rule).transpose();
        Self { is_required, has_type: !lines.is_empty(), reading, content: None, gaps: Vec::new() }
    }

    /// Returns the length in bytes up to which the check needs the content; `None` if it does not.
    pub(crate) fn wanted_bytes(&self) -> Option<usize> {
        match self.reading {
            Some(Ok(_)) => Some(BODY_BYTES_MAX),
            // Only whether it is empty matters.
            Some(Err(_)) => Some(1),
            None => None,
        }
    }

    /// Returns an empty outline if the body is a multipart form.
    pub(crate) fn outline(&self) -> Option<FormOutline> {
        match &self.reading {
            Some(Ok(reading)) if reading.format == BodyFormat::Multipart => {
                FormOutline::new(&multipart_boundary(&reading.parameters)?)
            }
            _ => None,
        }
    }
}

/// Returns how a body with the headers of this request is read; `None` if it is not. `lines`: those of
/// `Content-Type`.
fn reading(exchange: &Exchange<'_>, lines: &[&[u8]], rule: &BodyRule) -> Result<Option<BodyReading>, Rejection> {
    let refusal = |detail: &str| Rejection::new(RejectionKind::MediaType, detail);
    let unlisted = || {
        let listed = Vec::from_iter(rule.media.iter().map(|media| media.range.essence())).join(" or ");
        refusal(&format!("the body needs one Content-Type, which must be {listed}"))
    };

    // Servers differ in which of two `Content-Type` headers they believe.
    if lines.len() > 1 {
        return Err(unlisted());
    }
    let line = lines.first().copied().unwrap_or_default();
    let sent = str::from_utf8(line).ok().and_then(MediaType::parse).ok_or_else(unlisted)?;
    let fitting = rule.media.iter().enumerate().rev().filter_map(|(at, media)| {
        let closeness = media.range.closeness(&sent)?;
        // Comparing them costs allocations, and decides nothing if there is one type.
        let is_same = (rule.media.len() == 1 && !rule.compares_parameters) || media.range.has_parameters_of(&sent);
        (is_same || !rule.compares_parameters).then_some((at, (closeness, is_same)))
    });
    let (media, _) = fitting.max_by_key(|(_, rank)| *rank).ok_or_else(unlisted)?;
    if rule.media[media].schema.is_none() {
        return Ok(None);
    }

    if !sent.parameters.is_empty() && has_foreign_charset(line) {
        return Err(refusal("the charset must be UTF-8"));
    }
    let format = sent.format();
    let mut codings = spelled_values(exchange, &CONTENT_ENCODING);
    let coding = codings.next().map_or(Some(ContentCoding::Identity), ContentCoding::named);
    // A service that ignores the coding finds no JSON in compressed bytes, but it may find the fields of a form.
    let is_usable = |coding: &ContentCoding| *coding == ContentCoding::Identity || format == BodyFormat::Json;
    let Some(coding) = coding.filter(|coding| is_usable(coding) && codings.next().is_none()) else {
        return Err(refusal("only a JSON body may have a Content-Encoding, which must be gzip or deflate"));
    };
    let parameters = if format == BodyFormat::Multipart { sent.parameters.into_owned() } else { String::new() };
    Ok(Some(BodyReading { media, format, coding, parameters }))
}

/// Returns the values of a header that reach the service, in any spelling that it may take for the same.
fn forwarded_values<'e>(exchange: &'e Exchange<'_>, name: &'e HeaderName) -> impl Iterator<Item = &'e [u8]> {
    let is_forwarded = !is_hop_by_hop(exchange, name);
    spelled_values(exchange, name).filter(move |_| is_forwarded)
}
