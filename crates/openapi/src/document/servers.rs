//! Where the requests of an operation go: the `servers` of the document, and the option `--url`.
//!
//! The base path of a server becomes part of each route, and not of the service. So clients send the paths that the
//! document describes, and the service receives them unchanged.

use std::collections::{BTreeMap, BTreeSet};

use http::Uri;

use crate::document::part::{DocumentObject, DocumentPart};
use crate::document::remarks::Remarks;

const USE_THE_OPTION: &str = "give the address of your service with --url, as in --url http://localhost:3000";

#[derive(Clone)]
pub(crate) struct ApiServer {
    /// The scheme, the host and the port, such as `https://api.example.com`.
    pub origin: String,
    /// Empty, or a path without a final slash.
    pub base_path: String,
}

/// The option `--url`. Its origin replaces that of every server.
pub(crate) struct UrlOption {
    origin: String,
    /// Replaces the base path of the server at the top level. `None` if the URL has no path, not even `/`.
    pub base_path: Option<String>,
}

impl UrlOption {
    pub(crate) fn parse(url: &str) -> Result<Self, String> {
        let invalid = |problem| format!("invalid --url: {problem}");
        let (origin, path) = split_url(url);
        let origin = checked_origin(origin).map_err(invalid)?;
        let base_path = (!path.is_empty()).then(|| checked_base_path(path)).transpose().map_err(invalid)?;
        Ok(Self { origin, base_path })
    }
}

impl ApiServer {
    /// Returns the server of the operations that have none of their own.
    pub(crate) fn of_document(
        root: &DocumentObject<'_>,
        url: Option<&UrlOption>,
        remarks: &mut Remarks,
    ) -> Result<Self, String> {
        if let Some(UrlOption { origin, base_path: Some(base_path) }) = url {
            return Ok(Self { origin: origin.clone(), base_path: base_path.clone() });
        }
        match (first_server(root, url, remarks)?, url) {
            (Some(server), _) => Self::read(&server, url, remarks),
            (None, Some(url)) => Ok(Self { origin: url.origin.clone(), base_path: String::new() }),
            (None, None) => Err(format!("at #/servers: the document names no server: {USE_THE_OPTION}")),
        }
    }

    /// Returns the server that a path or an operation names for itself.
    pub(crate) fn of_override(
        object: &DocumentObject<'_>,
        url: Option<&UrlOption>,
        remarks: &mut Remarks,
    ) -> Result<Option<Self>, String> {
        let Some(server) = first_server(object, url, remarks)? else { return Ok(None) };
        if url.is_some() {
            remarks.add("--url also replaces the host of these servers, but not their base path", &server.pointer);
        }
        Self::read(&server, url, remarks).map(Some)
    }

    fn read(part: &DocumentPart<'_>, url: Option<&UrlOption>, remarks: &mut Remarks) -> Result<Self, String> {
        let server = part.object()?;
        server.name_ignored_extensions(&[], remarks);
        let text = expanded_url(part, &server)?;
        let (origin, path) = split_url(text.trim());

        let origin = match url {
            Some(url) => url.origin.clone(),
            None if origin.is_empty() => return Err(part.error(format!("'{text}' is relative: {USE_THE_OPTION}"))),
            None => checked_origin(origin).map_err(|problem| part.error(format!("{problem}, or {USE_THE_OPTION}")))?,
        };
        Ok(Self { origin, base_path: checked_base_path(path).map_err(|problem| part.error(problem))? })
    }
}

/// Returns the different base paths of the servers that the document, a path or an operation names.
pub(crate) fn base_paths(object: &DocumentObject<'_>) -> Result<BTreeSet<String>, String> {
    let base_path = |part: &DocumentPart<'_>| {
        let url = expanded_url(part, &part.object()?)?;
        checked_base_path(split_url(url.trim()).1).map_err(|problem| part.error(problem))
    };
    // Routes use only the first server, so a mistake in another one is no reason to refuse the document.
    let paths = object.list("servers")?.into_iter().map(|part| base_path(&part)).enumerate();
    paths.filter(|(at, path)| *at == 0 || path.is_ok()).map(|(_, path)| path).collect()
}

/// Further servers are usually other environments, such as a sandbox. So they become no targets of a load balancer.
fn first_server<'d>(
    object: &DocumentObject<'d>,
    url: Option<&UrlOption>,
    remarks: &mut Remarks,
) -> Result<Option<DocumentPart<'d>>, String> {
    let Some(part) = object.get("servers") else { return Ok(None) };
    let servers = part.list()?;
    if servers.len() > 1 && url.is_none() {
        remarks.add("only the first of several servers is used: --url selects another one", &part.pointer);
    }
    Ok(servers.into_iter().next())
}

/// Returns the URL of a server, in which each variable that has a default is replaced by it.
fn expanded_url(part: &DocumentPart<'_>, server: &DocumentObject<'_>) -> Result<String, String> {
    let template = server.text("url")?.ok_or_else(|| part.error("the server has no url: add one"))?;
    let mut defaults = BTreeMap::new();
    for (name, variable) in server.object("variables")?.members {
        defaults.extend(variable.object()?.text("default")?.map(|default| (name, default)));
    }

    let mut url = String::new();
    for piece in template.split_inclusive('}') {
        let variable = piece.strip_suffix('}').and_then(|piece| piece.rsplit_once('{'));
        match variable.and_then(|(before, name)| Some((before, defaults.get(name)?))) {
            Some((before, default)) => url.extend([before, default.as_str()]),
            None => url += piece,
        }
        part.bounded(&url)?;
    }
    Ok(url)
}

/// Splits a URL before its path. The first part is empty for a relative URL. A first segment such as `example.com` or
/// `{host}` counts as a host without a scheme, because that is what its author meant.
fn split_url(url: &str) -> (&str, &str) {
    let segment_end = |from: usize| url[from..].find('/').map_or(url.len(), |at| from + at);
    let (first, rest) = url.split_at(segment_end(0));
    if rest.starts_with("//") {
        return url.split_at(segment_end(first.len() + 2));
    }
    if first == "." {
        return ("", rest);
    }
    if first.contains(['.', ':', '{']) { (first, rest) } else { ("", url) }
}

fn checked_origin(origin: &str) -> Result<String, String> {
    if origin.contains('@') {
        return Err("the URL has a user or a password: remove them".to_owned());
    }
    if origin.contains(['{', '}']) {
        return Err(format!("'{origin}' has a variable without a default: add one"));
    }
    let lower_case = origin.to_ascii_lowercase();
    let is_valid = |uri: Uri| {
        let port = uri.port_u16().map(|port| format!(":{port}")).unwrap_or_default();
        let host = uri.host().unwrap_or_default();
        !host.is_empty() && ["http", "https"].iter().any(|scheme| lower_case == format!("{scheme}://{host}{port}"))
    };
    if !lower_case.parse().is_ok_and(is_valid) {
        return Err(format!("'{origin}' is no address: write http://HOST or https://HOST with an optional port"));
    }
    Ok(lower_case)
}

pub(crate) fn checked_base_path(path: &str) -> Result<String, String> {
    if path.contains(['{', '}']) {
        return Err(format!("the path '{path}' has a variable without a default: add one, or give --url a path"));
    }
    if path.contains(['?', '#']) {
        return Err("the URL has a query or a fragment: remove it".to_owned());
    }
    let inner = path.trim_matches('/');
    Ok(if inner.is_empty() { String::new() } else { format!("/{inner}") })
}
