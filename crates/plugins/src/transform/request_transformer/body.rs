//! Changes the members of a request body.
//!
//! If members are to be removed, renamed or replaced, a body that may have them and cannot be edited is refused. If
//! members are only added, such a body is sent unchanged.

use bytes::Bytes;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use http::{Method, StatusCode};
use tidegate_core::log_throttled;
use tidegate_core::plugin::values::parameter::arguments;
use tidegate_core::plugin::{Exchange, PluginResponse};
use tidegate_plugin_kit::decode::body::{forwarded_body, has_foreign_charset};
use tidegate_plugin_kit::decode::content_coding::{ContentCoding, DecodingError};
use tidegate_plugin_kit::decode::json_object::{has_json_suffix, may_have_member};
use tidegate_plugin_kit::decode::request_headers::{is_hop_by_hop, other_spellings};

use crate::transform::members::json_tree::JsonTree;
use crate::transform::request_transformer::arguments::ArgumentList;
use crate::transform::request_transformer::changes::{EditableFields, MemberChanges, is_alias};
use crate::transform::request_transformer::multipart::MultipartForm;

/// Maximum length in bytes of a body that is changed, also after it was decompressed.
pub(super) const BODY_BYTES_MAX: usize = 1 << 20;

/// The formats whose members can be changed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum BodyFormat {
    Form,
    /// A body of a `POST` without a type, which Rack reads as a form. Kong does not change it, so no members are added.
    UntypedForm,
    Json,
    /// A type such as `application/merge-patch+json`. Kong does not change it, so no members are added.
    JsonBased,
    Multipart,
}

/// Why a body cannot be edited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BodyRefusal {
    TooLong,
    Malformed,
    UnknownCoding,
    UnknownCharset,
    /// The upstream might take the body for another format than this plugin does.
    AmbiguousHeaders,
    /// A form has nested fields where a restricted path begins. Paths are followed only in JSON.
    NestedFields,
}

impl BodyRefusal {
    pub(super) fn response(self) -> PluginResponse {
        let (status, message) = match self {
            Self::TooLong => (StatusCode::PAYLOAD_TOO_LARGE, "The request body must not be longer than 1 MiB"),
            Self::Malformed => {
                (StatusCode::BAD_REQUEST, "The request body does not match its Content-Type or Content-Encoding")
            }
            Self::UnknownCoding => (
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                "The Content-Encoding of the request must be gzip, deflate or none",
            ),
            Self::UnknownCharset => {
                (StatusCode::UNSUPPORTED_MEDIA_TYPE, "The charset of the request body must be UTF-8")
            }
            Self::NestedFields => {
                (StatusCode::UNSUPPORTED_MEDIA_TYPE, "A request body with nested fields must be sent as JSON")
            }
            Self::AmbiguousHeaders => (
                StatusCode::BAD_REQUEST,
                "A request with a body must have one Content-Type. Neither it nor Content-Encoding \
                 may be listed in Connection or spelled with an underscore",
            ),
        };
        PluginResponse::Error { status, message: message.into(), headers: Vec::new() }
    }
}

impl From<DecodingError> for BodyRefusal {
    fn from(error: DecodingError) -> Self {
        match error {
            DecodingError::TooLong => Self::TooLong,
            DecodingError::Corrupt => Self::Malformed,
        }
    }
}

/// Changes the body for the upstream. `values`: the rendered values of `changes`.
pub(super) fn change(
    changes: &MemberChanges,
    values: &[Vec<u8>],
    exchange: &mut Exchange<'_>,
) -> Result<(), BodyRefusal> {
    let restricts = changes.restricts();
    if restricts && forwarded_body(exchange).is_none_or(|body| !body.is_empty()) {
        check_headers(exchange)?;
    }
    match changed(changes, values, exchange) {
        Ok(Some(body)) => {
            exchange.request_edits.body = Some(body);
            if exchange.header_values(&CONTENT_ENCODING).next().is_some() {
                exchange.request_edits.headers.remove(&CONTENT_ENCODING);
            }
        }
        Ok(None) => {}
        Err(refusal) if restricts => return Err(refusal),
        Err(BodyRefusal::TooLong) => {
            let bytes_max = BODY_BYTES_MAX;
            log_throttled!(warn, bytes_max, "request-transformer: the body is too long to be changed");
        }
        Err(_) => {}
    }
    Ok(())
}

/// Returns the fields of the body if it is a form that is not empty.
pub(super) fn form(exchange: &Exchange<'_>) -> Option<ArgumentList> {
    let is_form = BodyFormat::of(&content_type(exchange)) == Some(BodyFormat::Form);
    let body = is_form.then(|| decoded_body(exchange).ok())??;
    Some(ArgumentList::parse(&body)).filter(|arguments| !arguments.is_empty())
}

/// Checks that the upstream reads the body as this plugin does.
fn check_headers(exchange: &Exchange<'_>) -> Result<(), BodyRefusal> {
    let mut types = exchange.header_values(&CONTENT_TYPE);
    let first = types.next();
    if types.any(|other| Some(other) != first) {
        return Err(BodyRefusal::AmbiguousHeaders);
    }
    let is_disguised = |name| is_hop_by_hop(exchange, name) || other_spellings(exchange, name).next().is_some();
    let names = [CONTENT_TYPE, CONTENT_ENCODING];
    let content_type = content_type(exchange);
    let format = BodyFormat::of(&content_type);
    // Of a list of types, some parsers take the first and others the last.
    let has_other_format = content_type.split(',').filter_map(BodyFormat::of).any(|listed| Some(listed) != format);
    if has_other_format || names.iter().any(is_disguised) {
        return Err(BodyRefusal::AmbiguousHeaders);
    }
    if format.is_some() && has_foreign_charset(content_type.as_bytes()) {
        Err(BodyRefusal::UnknownCharset)
    } else {
        Ok(())
    }
}

/// Returns the changed body, which is not compressed; `None` if no change applies. An empty body has no members.
fn changed(changes: &MemberChanges, values: &[Vec<u8>], exchange: &Exchange<'_>) -> Result<Option<Bytes>, BodyRefusal> {
    let content_type = content_type(exchange);
    let stated = BodyFormat::of(&content_type);
    let is_untyped = content_type.is_empty() && changes.restricts();
    if stated.is_none() && !is_untyped {
        return Ok(None);
    }
    let body = decoded_body(exchange)?;
    let Some(format) = stated.or_else(|| BodyFormat::guess(&body, exchange.method())) else { return Ok(None) };
    let values = match format {
        BodyFormat::JsonBased | BodyFormat::UntypedForm => changes.without_additions(values),
        BodyFormat::Form | BodyFormat::Json | BodyFormat::Multipart => values,
    };
    let apply = |fields: &mut dyn EditableFields| match changes.remove_nested_fields(fields) {
        true => Err(BodyRefusal::NestedFields),
        false => Ok(changes.apply(values, fields)),
    };
    match format {
        BodyFormat::Form | BodyFormat::UntypedForm => {
            let mut form = ArgumentList::parse(&body);
            Ok((apply(&mut form)? || has_name_after_semicolon(&body, changes)).then(|| form.encode().into()))
        }
        BodyFormat::Multipart => match MultipartForm::parse(&content_type, &body) {
            Some(mut form) => Ok(apply(&mut form)?.then(|| form.encode().into())),
            None if body.is_empty() => Ok(None),
            None => Err(BodyRefusal::Malformed),
        },
        BodyFormat::Json | BodyFormat::JsonBased => {
            let is_empty = body.is_empty();
            let empty = Bytes::from_static(b"{}");
            match JsonTree::parse(if is_empty { &empty } else { &body }, changes.reads_list()) {
                Some(mut document) => {
                    let edited = changes.apply_to_json(values, &mut document).then(|| document.encode());
                    Ok(edited.filter(|edited| !is_empty || *edited != empty))
                }
                None if may_have_member(&body, changes.sought_names()) => Err(BodyRefusal::Malformed),
                None => Ok(None),
            }
        }
    }
}

fn content_type(exchange: &Exchange<'_>) -> String {
    let first = exchange.header_values(&CONTENT_TYPE).next();
    first.map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned()).unwrap_or_default()
}

/// Whether a parser that also splits a form at `;` may find a restricted name. Encoding the form anew escapes the `;`.
fn has_name_after_semicolon(form: &[u8], changes: &MemberChanges) -> bool {
    let mut found = form.split(|byte| *byte == b';').skip(1).filter_map(|rest| arguments(rest).next());
    let may_be_any = changes.has_allow_list() || changes.restricted_paths().next().is_some();
    let is_named =
        |found: &[u8]| changes.restricted_names().any(|name| found == name.as_bytes() || is_alias(found, name));
    found.any(|(found, _)| may_be_any || is_named(&found))
}

fn decoded_body(exchange: &Exchange<'_>) -> Result<Bytes, BodyRefusal> {
    let body = forwarded_body(exchange).ok_or(BodyRefusal::TooLong)?;
    if body.is_empty() {
        return Ok(Bytes::new());
    }
    let coding = ContentCoding::of(exchange.header_values(&CONTENT_ENCODING)).ok_or(BodyRefusal::UnknownCoding)?;
    Ok(coding.decode(body, BODY_BYTES_MAX)?.map_or_else(|| body.clone(), Bytes::from))
}

impl BodyFormat {
    /// Returns the format that a `Content-Type` names first. As in Kong, the name may be anywhere in the header.
    fn of(content_type: &str) -> Option<Self> {
        let lower = content_type.to_ascii_lowercase();
        if has_json_suffix(lower.split([';', ',']).next().unwrap_or_default().trim().as_bytes()) {
            return Some(if lower.starts_with("application/json") { Self::Json } else { Self::JsonBased });
        }
        let formats = [
            ("application/json", Self::Json),
            ("text/json", Self::JsonBased),
            ("/x-json", Self::JsonBased),
            ("multipart/form-data", Self::Multipart),
            ("application/x-www-form-urlencoded", Self::Form),
        ];
        let named = formats.into_iter().filter_map(|(name, format)| Some((lower.find(name)?, format)));
        named.min_by_key(|(position, _)| *position).map(|(_, format)| format)
    }

    /// Returns the format in which services read a body without a `Content-Type`.
    fn guess(body: &[u8], method: &Method) -> Option<Self> {
        // Byte order marks and the zeros of UTF-16 may precede an object.
        match body.iter().find(|byte| byte.is_ascii_graphic()) {
            Some(b'{') => Some(Self::JsonBased),
            Some(_) if method == Method::POST => Some(Self::UntypedForm),
            Some(_) | None => None,
        }
    }
}
