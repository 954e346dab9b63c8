//! What Lua code may read and change in each phase.

use std::borrow::Cow;

use http::HeaderName;
use http::header::{HeaderMap, HeaderValue};
use tidegate_core::plugin::exchange::request_edits::RequestEdits;

use crate::lua::call::{LuaCall, LuaPhase};
use crate::lua::context::LuaContext;
use crate::lua::engine::arguments::{LuaResult, failure};

impl LuaCall<'_, '_> {
    pub(super) fn context(&mut self) -> LuaContext {
        LuaContext::of(self.exchange.extensions)
    }

    /// Returns the error of a function that is not available in the current phase.
    pub(super) fn wrong_phase(&self, allowed: &str) -> mlua::Error {
        failure(format!("function cannot be called in {} phase (only in: {allowed})", self.phase.name()))
    }

    /// Returns the changes to the request for the upstream. Fails in later phases than `access`: the request was sent.
    pub(super) fn request_edits(&mut self) -> LuaResult<&mut RequestEdits> {
        match self.phase {
            LuaPhase::Rewrite | LuaPhase::Access => Ok(self.exchange.request_edits),
            _ => Err(self.wrong_phase("rewrite, access")),
        }
    }

    /// Returns the response's status; 200 before there is a response, unless the code set another one.
    pub(super) fn response_status(&self) -> u16 {
        match &self.phase {
            LuaPhase::Rewrite | LuaPhase::Access => self.status.unwrap_or_default().as_u16(),
            LuaPhase::HeaderFilter(head) => head.status.as_u16(),
            LuaPhase::BodyFilter(chunk) => chunk.status.as_u16(),
            LuaPhase::Log(entry) => entry.http().map_or(0, |http| http.response.status),
        }
    }

    /// Returns the response's headers; before there is a response, those that functions set.
    pub(super) fn response_headers(&mut self) -> Cow<'_, HeaderMap> {
        let pending = match self.phase {
            LuaPhase::Rewrite | LuaPhase::Access => Some(self.context()),
            _ => None,
        };
        match &self.phase {
            LuaPhase::Rewrite | LuaPhase::Access => {
                let mut headers = HeaderMap::new();
                if let Some(context) = pending {
                    context.response_headers().borrow().apply(&mut headers);
                }
                Cow::Owned(headers)
            }
            LuaPhase::HeaderFilter(head) => Cow::Borrowed(&head.headers),
            LuaPhase::BodyFilter(chunk) => Cow::Borrowed(&chunk.headers),
            LuaPhase::Log(entry) => match entry.http() {
                Some(http) => Cow::Owned(http.response.headers.to_map()),
                None => Cow::Owned(HeaderMap::new()),
            },
        }
    }

    /// Sets, adds or removes a response header.
    pub(super) fn change_response_header(&mut self, name: &HeaderName, change: HeaderChange) -> LuaResult<()> {
        if let LuaPhase::Rewrite | LuaPhase::Access = self.phase {
            let context = self.context();
            let mut pending = context.response_headers().borrow_mut();
            match change {
                HeaderChange::Set(value) => pending.set(name, value),
                HeaderChange::Add(value) => pending.append(name, value),
                HeaderChange::Clear => pending.remove(name),
            }
            return Ok(());
        }
        let LuaPhase::HeaderFilter(head) = &mut self.phase else {
            return Err(self.wrong_phase("rewrite, access, header_filter"));
        };
        match change {
            HeaderChange::Set(value) => drop(head.headers.insert(name, value)),
            HeaderChange::Add(value) => drop(head.headers.append(name, value)),
            HeaderChange::Clear => drop(head.headers.remove(name)),
        }
        Ok(())
    }
}

/// A change of one header.
pub(super) enum HeaderChange {
    Set(HeaderValue),
    Add(HeaderValue),
    Clear,
}
