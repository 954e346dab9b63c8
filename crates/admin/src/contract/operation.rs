//! The declaration of one method of one path.

use std::collections::BTreeSet;

use crate::contract::shape::{JsonMember, JsonShape};

/// One method of one path. HEAD and OPTIONS are implied.
#[derive(Clone, Copy)]
pub(crate) struct ApiOperation<'a> {
    pub method: &'a str,
    /// Unique in the API. Generated clients name a function after it, so it never changes.
    pub id: &'a str,
    /// One sentence.
    pub summary: &'a str,
    /// Whether Kong lacks the operation.
    pub is_own: bool,
    pub query: &'a [JsonMember],
    pub body: Option<JsonShape>,
    /// The responses other than the errors that all operations have.
    pub responses: &'a [ApiResponse],
    /// Whether the operation evaluates `If-Match` and `If-None-Match`, and its responses have an `ETag`.
    pub is_conditional: bool,
    /// Whether the operation accepts an `Idempotency-Key`, with which a repeated request is applied only once.
    pub takes_key: bool,
    /// Whether it is a POST only for the size of its input, and needs the rights of a GET.
    pub only_reads: bool,
}

/// One status with which an operation responds.
#[derive(Clone, Copy)]
pub(crate) struct ApiResponse {
    pub status: u16,
    /// What the status means, in one sentence.
    pub text: &'static str,
    pub content: ResponseContent,
}

/// The body of a response.
#[derive(Clone, Copy)]
pub(crate) enum ResponseContent {
    Empty,
    Json(JsonShape),
    /// Text of one of these media types.
    Text(&'static [&'static str]),
    /// JSON, or on request text of this media type.
    JsonOrText(JsonShape, &'static str),
    /// Server-sent events whose data is JSON.
    Events(JsonShape),
}

impl<'a> ApiOperation<'a> {
    /// Declares an operation that Kong has too.
    pub(crate) const fn kong(method: &'a str, id: &'a str, summary: &'a str, responses: &'a [ApiResponse]) -> Self {
        Self {
            method,
            id,
            summary,
            is_own: false,
            query: &[],
            body: None,
            responses,
            is_conditional: false,
            takes_key: false,
            only_reads: false,
        }
    }

    /// Declares an operation that only tidegate has.
    pub(crate) const fn own(method: &'a str, id: &'a str, summary: &'a str, responses: &'a [ApiResponse]) -> Self {
        Self { is_own: true, ..Self::kong(method, id, summary, responses) }
    }

    pub(crate) const fn query(self, query: &'a [JsonMember]) -> Self {
        Self { query, ..self }
    }

    pub(crate) const fn body(self, body: JsonShape) -> Self {
        Self { body: Some(body), ..self }
    }

    pub(crate) const fn conditional(self) -> Self {
        Self { is_conditional: true, ..self }
    }
}

/// The operations of one path.
pub(crate) type PathOperations = &'static [ApiOperation<'static>];

/// Declares a response with a JSON body.
pub(crate) const fn json(status: u16, text: &'static str, shape: JsonShape) -> ApiResponse {
    ApiResponse { status, text, content: ResponseContent::Json(shape) }
}

/// Declares a response without a body.
pub(crate) const fn empty(status: u16, text: &'static str) -> ApiResponse {
    ApiResponse { status, text, content: ResponseContent::Empty }
}

/// Returns the value of the header `Allow` for a path with these operations: the methods in alphabetical order.
pub(crate) fn allowed_methods<'a>(operations: impl IntoIterator<Item = &'a ApiOperation<'a>>) -> String {
    let mut methods: BTreeSet<&str> = operations.into_iter().map(|operation| operation.method).collect();
    methods.insert("OPTIONS");
    if methods.contains("GET") {
        methods.insert("HEAD");
    }
    Vec::from_iter(methods).join(", ")
}
