//! What the handler of a path returns: a page, a redirect, a feed, a file, or an answer of the Admin API that is an error.

use futures_util::stream::BoxStream;
use http::{HeaderMap, StatusCode};
use maud::{Html, ToHtml};
use serde_json::{Value, json};
use tidegate_admin_http::reply::Reply;
use tidegate_admin_http::typed::{InvalidArgument, TypedBody};

use crate::console::parts::Tone;

/// The result of a handler. An error is shown as a page with its status and message.
pub(crate) type Outcome = Result<Page, ApiAnswer>;

/// An entry of the navigation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Section {
    Cluster,
    Limits,
    Usage,
    Traffic,
    Models,
    Upstreams,
    Requests,
    Explain,
    Services,
    Routes,
    Consumers,
    Configuration,
    Rollouts,
    History,
    Tokens,
}

/// The response of a handler.
pub(crate) enum Page {
    Document(Box<PageDocument>),
    Redirect {
        href: String,
        notice: Option<(Tone, String)>,
    },
    Feed(BoxStream<'static, Html>),
    /// A response of the Admin API that the browser saves.
    File(Box<Reply>),
}

/// A page without the frame around it.
pub(crate) struct PageDocument {
    /// `None` for errors, which belong to no section.
    pub section: Option<Section>,
    pub title: String,
    pub content: Html,
    pub lead: Option<Html>,
    /// Names and addresses of the pages above this one.
    pub parents: Vec<(String, String)>,
    pub actions: Option<Html>,
    pub status: StatusCode,
    pub is_live: bool,
}

/// A response of the Admin API.
#[derive(Clone, Debug)]
pub(crate) struct ApiAnswer {
    pub status: StatusCode,
    pub headers: Box<HeaderMap>,
    /// Null if the body is not JSON.
    pub body: Value,
    pub typed: Option<TypedBody>,
}

impl Page {
    /// Creates a page. The frame shows `title` as the first heading.
    pub(crate) fn new(section: Section, title: impl Into<String>, content: Html) -> Self {
        Self::Document(Box::new(PageDocument { section: Some(section), ..PageDocument::new(title.into(), content) }))
    }

    /// Leads the browser to another page of the console, after a form was posted.
    pub(crate) fn redirect(href: &str) -> Self {
        Self::Redirect { href: href.to_owned(), notice: None }
    }

    /// Sends each item as a server-sent event. The script adds it to the element whose `data-feed` names this path.
    pub(crate) fn feed(items: BoxStream<'static, Html>) -> Self {
        Self::Feed(items)
    }

    /// Adds a sentence to a redirect, which the next page shows once.
    pub(crate) fn notice(mut self, tone: Tone, sentence: &str) -> Self {
        if let Self::Redirect { notice, .. } = &mut self {
            *notice = Some((tone, sentence.to_owned()));
        }
        self
    }

    /// Adds a line below the first heading.
    pub(crate) fn lead(self, sentence: impl ToHtml) -> Self {
        self.with(|document| document.lead = Some(sentence.to_html()))
    }

    /// Adds a link to a page above this one.
    pub(crate) fn parent(self, name: &str, href: &str) -> Self {
        self.with(|document| document.parents.push((name.to_owned(), href.to_owned())))
    }

    /// Adds buttons beside the first heading.
    pub(crate) fn actions(self, buttons: Html) -> Self {
        self.with(|document| document.actions = Some(buttons))
    }

    pub(crate) fn status(self, status: StatusCode) -> Self {
        self.with(|document| document.status = status)
    }

    /// Makes the browser update the elements that have an `id` and `data-live` while it shows the page.
    pub(crate) fn live(self) -> Self {
        self.with(|document| document.is_live = true)
    }

    fn with(mut self, change: impl FnOnce(&mut PageDocument)) -> Self {
        if let Self::Document(document) = &mut self {
            change(document);
        }
        self
    }
}

impl PageDocument {
    pub(crate) fn new(title: String, content: Html) -> Self {
        let parents = Vec::new();
        let status = StatusCode::OK;
        Self { section: None, title, content, lead: None, parents, actions: None, status, is_live: false }
    }
}

impl ApiAnswer {
    /// Creates an error in the format of the Admin API.
    pub(crate) fn refusal(status: StatusCode, message: &str) -> Self {
        Self { status, headers: Box::default(), body: json!({ "message": message }), typed: None }
    }

    pub(crate) fn not_found() -> Self {
        Self::refusal(StatusCode::NOT_FOUND, "Not found")
    }

    /// Returns the answer as an error unless its status is 2xx.
    pub(crate) fn ok(self) -> Result<Self, Self> {
        if self.status.is_success() { Ok(self) } else { Err(self) }
    }

    /// Returns the name of the query argument that an error is about.
    pub(crate) fn invalid_argument(&self) -> Option<&'static str> {
        Some(self.typed.as_deref()?.downcast_ref::<InvalidArgument>()?.name)
    }

    /// Returns the message of an error.
    pub(crate) fn message(&self) -> &str {
        self.body["message"].as_str().or(self.status.canonical_reason()).unwrap_or_default()
    }
}
