//! Finds the credentials in a request, so that logs and traces can leave them out: the values under the names that logins
//! read, and in an authenticated request the API keys under any name.

use std::borrow::Cow;
use std::sync::Arc;

use tidegate_entity::Kind;

use crate::http1::request::RequestHead;
use crate::http1::target::RequestTarget;
use crate::plugin::directory::api_keys::{HashedKey, bearer_token};
use crate::plugin::directory::{Credential, CredentialRef, Directory};
use crate::plugin::entry::credential_names::CredentialNames;
use crate::plugin::values::header_lines::HeaderLines;
use crate::plugin::values::parameter::decode;
use crate::traffic::redaction::{REDACTED, proxy_path, proxy_query, proxy_target};
use crate::traffic::requests::{is_secret_argument, suggests_secret};

/// Minimum length in bytes of a value that is masked in a message. Shorter ones occur in ordinary words.
const QUOTED_LEN_MIN: usize = 6;

/// Removes credentials from the parts of one request.
#[derive(Clone, Copy)]
pub struct RequestRedaction<'a> {
    pub directory: &'a Directory,
    /// The credential that authenticated the request.
    pub credential: Option<CredentialRef>,
}

/// Removes from one request what `RequestRedaction` does, and the values under the names of its route's logins.
#[derive(Clone, Copy)]
pub struct RouteRedaction<'a> {
    keys: RequestRedaction<'a>,
    names: &'a CredentialNames,
}

impl RouteRedaction<'_> {
    /// Returns the path and query of the client's request.
    #[inline]
    pub fn target<'t>(&self, target: &'t RequestTarget) -> Cow<'t, [u8]> {
        if target.query().is_none() { proxy_path(target.path()) } else { self.uri(target.as_bytes()) }
    }

    /// As `target`, for any path and query.
    #[inline(never)]
    pub fn uri<'t>(&self, uri: &'t [u8]) -> Cow<'t, [u8]> {
        proxy_target(uri, |name, value| self.is_credential_argument(name, value))
    }

    pub fn query<'q>(&self, query: &'q [u8]) -> Cow<'q, [u8]> {
        proxy_query(query, |name, value| self.is_credential_argument(name, value))
    }

    pub fn headers(&self, mut headers: HeaderLines) -> HeaderLines {
        let Self { keys, names } = self;
        let is_authenticated = keys.credential.is_some();
        if !is_authenticated && names.headers.is_empty() && names.cookies.is_empty() {
            return headers;
        }

        let own = keys.own_key();
        headers.redact(|name, value| {
            if names.has_header(name) || (is_authenticated && keys.is_key(value, own.as_deref())) {
                REDACTED.as_bytes().into()
            } else if !names.cookies.is_empty() && name.eq_ignore_ascii_case(b"cookie") {
                names.redacted_cookies(value).into()
            } else {
                value.into()
            }
        });
        headers
    }

    /// Returns the message of a plugin without the credentials of the request, which Lua code may have quoted.
    pub fn message(&self, mut message: String, head: &RequestHead) -> String {
        let mut mask = |value: &[u8]| {
            if let Some(value) = str::from_utf8(value).ok().filter(|value| value.len() >= QUOTED_LEN_MIN)
                && message.contains(value)
            {
                message = message.replace(value, "***");
            }
        };
        let own = self.keys.own_key();
        for line in head.fields().lines() {
            if line.is("cookie") {
                let cookies = line.value.split(|byte| *byte == b';');
                cookies.filter_map(|cookie| cookie.splitn(2, |byte| *byte == b'=').nth(1)).for_each(&mut mask);
            } else if suggests_secret(&String::from_utf8_lossy(line.name))
                || self.names.has_header(line.name)
                || self.keys.is_key(line.value, own.as_deref())
            {
                mask(line.value);
                // The credential without its scheme, such as `Bearer`.
                line.value.rsplit(|byte| *byte == b' ').take(1).for_each(&mut mask);
            }
        }
        let query = String::from_utf8_lossy(head.target.query().unwrap_or_default());
        for (name, value) in query.split('&').filter_map(|argument| argument.split_once('=')) {
            let decoded = decode(value.as_bytes());
            if is_secret_argument(name, value)
                || self.names.has_argument(name.as_bytes())
                || self.keys.is_key(&decoded, own.as_deref())
            {
                mask(value.as_bytes());
                mask(&decoded);
            }
        }
        message
    }

    fn is_credential_argument(&self, name: &[u8], value: &[u8]) -> bool {
        self.names.has_argument(name) || self.keys.is_encoded_key(value)
    }
}

impl<'a> RequestRedaction<'a> {
    /// Returns the redaction for a route whose logins have these names. `None`: the names are unknown.
    #[inline]
    pub fn on_route(self, names: Option<&'a CredentialNames>) -> RouteRedaction<'a> {
        static NONE: CredentialNames =
            CredentialNames { headers: Vec::new(), arguments: Vec::new(), cookies: Vec::new() };
        RouteRedaction { keys: self, names: names.unwrap_or(&NONE) }
    }

    /// Returns the path and query of the client's request.
    #[inline]
    pub fn target<'t>(&self, target: &'t RequestTarget) -> Cow<'t, [u8]> {
        self.on_route(None).target(target)
    }

    /// As `target`, for any path and query.
    pub fn uri<'t>(&self, uri: &'t [u8]) -> Cow<'t, [u8]> {
        self.on_route(None).uri(uri)
    }

    pub fn query<'q>(&self, query: &'q [u8]) -> Cow<'q, [u8]> {
        self.on_route(None).query(query)
    }

    pub fn headers(&self, headers: HeaderLines) -> HeaderLines {
        self.on_route(None).headers(headers)
    }

    /// Returns the message of a plugin without the credentials of the request, which Lua code may have quoted.
    pub fn message(&self, message: String, head: &RequestHead) -> String {
        self.on_route(None).message(message, head)
    }

    /// Returns the least directory with which the redaction of this request gives the same results.
    pub fn needed_directory(&self, head: &RequestHead) -> Directory {
        let mut needed = Directory::default();
        if self.credential.is_none() {
            return needed;
        }

        let query = head.target.query().unwrap_or_default();
        let arguments = query.split(|byte| *byte == b'&').filter_map(|it| it.splitn(2, |byte| *byte == b'=').nth(1));
        let mut values = Vec::from_iter(arguments.map(|value| decode(value).to_vec()));
        values.extend(head.header_map().values().map(|value| value.as_bytes().to_vec()));
        let tokens = values.iter().filter_map(|value| bearer_token(value));

        let own = self.own_key();
        let keys = Arc::make_mut(&mut needed.credentials).of_kind(Kind::KEYAUTH_CREDENTIALS);
        for value in values.iter().map(Vec::as_slice).chain(tokens).filter_map(|value| str::from_utf8(value).ok()) {
            let resembling = || own.clone().filter(|own| self.is_bare_key(value.as_bytes(), Some(own)));
            if let Some(credential) =
                self.directory.find_credential(Kind::KEYAUTH_CREDENTIALS, value).or_else(resembling)
            {
                keys.insert(value.into(), credential);
            }
        }
        // A key in the body is in no header. But a plugin may have copied it into one.
        if let Some(own) = own {
            let stored =
                self.directory.credential_entity(own.reference.id).and_then(|entity| entity.doc().get("key").cloned());
            if let Some(key) = stored.as_ref().and_then(|key| key.as_str()) {
                keys.insert(key.into(), Arc::clone(&own));
            }
            needed.add_by_id(own);
        }
        needed
    }

    fn is_encoded_key(&self, value: &[u8]) -> bool {
        self.credential.is_some() && self.is_key(&decode(value), self.own_key().as_deref())
    }

    /// Returns the API key that has authenticated the request.
    fn own_key(&self) -> Option<Arc<Credential>> {
        self.directory.find_credential_by_id(Kind::KEYAUTH_CREDENTIALS, self.credential?.id)
    }

    fn is_key(&self, value: &[u8], own: Option<&Credential>) -> bool {
        self.is_bare_key(value, own) || bearer_token(value).is_some_and(|token| self.is_bare_key(token, own))
    }

    fn is_bare_key(&self, value: &[u8], own: Option<&Credential>) -> bool {
        let hashed = own.and_then(Credential::verification::<HashedKey>);
        str::from_utf8(value).is_ok_and(|key| {
            self.directory.find_credential(Kind::KEYAUTH_CREDENTIALS, key).is_some()
                || hashed.is_some_and(|hashed| hashed.is_or_resembles(self.directory, key))
        })
    }
}
