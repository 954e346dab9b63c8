//! The phases in which the functions of `kong` and `ngx` may be called, as in Kong 3.9.

use crate::call::LuaCall;
use crate::engine::arguments::{LuaResult, failure};
use crate::engine::current::Phase::{Access, BodyFilter, HeaderFilter, Log, Response, Rewrite};
use crate::engine::current::{self, Phase};

/// The phases that allow a function.
#[derive(Clone, Copy)]
pub(super) struct AllowedPhases {
    phases: &'static [Phase],
    /// The list in Kong's error, which also names phases that tidegate lacks.
    names: &'static str,
}

pub(super) const REQUEST: AllowedPhases = AllowedPhases {
    phases: &[Access, Rewrite, Response, HeaderFilter, BodyFilter, Log],
    names: "rewrite, access, balancer, response, cluster_listener, header_filter, body_filter, log, error, admin_api",
};
pub(super) const REQUEST_BODY: AllowedPhases =
    AllowedPhases { phases: &[Access, Rewrite, Response], names: "rewrite, access, response, error, admin_api" };
pub(super) const REWRITE_ACCESS: AllowedPhases = AllowedPhases { phases: &[Access, Rewrite], names: "rewrite, access" };
pub(super) const UNTIL_FORWARDED: AllowedPhases =
    AllowedPhases { phases: &[Access, Rewrite], names: "rewrite, access, balancer" };
pub(super) const ACCESS: AllowedPhases = AllowedPhases { phases: &[Access], names: "access" };
pub(super) const ROUTED: AllowedPhases = AllowedPhases {
    phases: &[Access, Response, HeaderFilter, BodyFilter, Log],
    names: "access, response, header_filter, body_filter, log",
};
pub(super) const UNTIL_HEAD_SENT: AllowedPhases = AllowedPhases {
    phases: &[Access, Rewrite, Response, HeaderFilter],
    names: "rewrite, access, balancer, response, header_filter, error, admin_api",
};
pub(super) const RESPONSE: AllowedPhases = AllowedPhases {
    phases: &[Response, HeaderFilter, BodyFilter, Log],
    names: "response, header_filter, body_filter, log, error, admin_api",
};
pub(super) const SERVICE_RESPONSE: AllowedPhases =
    AllowedPhases { phases: RESPONSE.phases, names: "response, header_filter, body_filter, log" };
pub(super) const BODY_FILTER: AllowedPhases = AllowedPhases { phases: &[BodyFilter], names: "body_filter" };
pub(super) const LOG: AllowedPhases = AllowedPhases { phases: &[Log], names: "log" };
pub(super) const CERTIFICATE: AllowedPhases = AllowedPhases { phases: &[], names: "certificate" };
pub(super) const CLIENT_CERTIFICATE: AllowedPhases =
    AllowedPhases { phases: &[Access, Rewrite, Response, Log], names: "rewrite, access, balancer, response, log" };

impl AllowedPhases {
    /// Whether the running code is in one of the phases.
    pub(super) fn is_current(self) -> bool {
        self.phases.contains(&current::phase())
    }

    pub(super) fn check(self) -> LuaResult<()> {
        if self.is_current() { Ok(()) } else { Err(self.refusal()) }
    }

    /// Runs a function with the request, or raises the error that names the phases.
    pub(super) fn with<R>(self, run: impl FnOnce(&mut LuaCall<'_, '_>) -> LuaResult<R>) -> LuaResult<R> {
        self.check()?;
        let mut run = Some(run);
        current::with_request(|call| call.zip(run.take()).map_or_else(|| Err(self.refusal()), |(call, run)| run(call)))
    }

    #[cold]
    pub(super) fn refusal(self) -> mlua::Error {
        failure(format!("function cannot be called in {} phase (only in: {})", current::phase().name(), self.names))
    }
}
