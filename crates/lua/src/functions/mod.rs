//! The plugins `pre-function` and `post-function`: run Lua code in each phase of an exchange.
//!
//! They differ only in their name and priority. `plugin::lua` describes what the code can use.
//!
//! An error in a filter breaks the response off, because the filter may be there to withhold something.
//!
//! Departure from Kong: functions of the phase `certificate` do not run.

mod phase_functions;

use std::sync::Arc;

use serde_json::Value;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::entry::LogEntry;
use tidegate_core::plugin::exchange::body_members::MemberUse;
use tidegate_core::plugin::exchange::response_control::ResponseOverride;
use tidegate_core::plugin::limits::DeclaredLimits;
use tidegate_core::plugin::{BodyFilter, BuildContext, BuildResult, Exchange, Phases, Plugin, Step};
use tidegate_entity::declare::{DocumentRule, Field};
use tidegate_entity::kind::plugin_facts::config_view::ConfigView;
use tidegate_entity::kind::plugin_facts::forwarding::{ForwardedPath, Forwarding};
use tidegate_entity::kind::plugin_facts::protection::{Protection, ProtectionKind};
use tidegate_entity::kind::plugin_facts::stranger::StrangerFate;
use tidegate_entity::kind::plugin_facts::weakening::FieldRule;
use tidegate_plugin_kit::fields::list;

use crate::body_filter::{LuaFilter, PieceCode};
use crate::call::LuaPhase;
use crate::context::LuaContext;
use crate::functions::phase_functions::PhaseFunctions;

/// Declares the fields of the config, one list per phase. `code` declares the elements of the lists.
pub const fn phase_fields(code: &'static Field) -> [Field; 6] {
    [
        list("certificate", code),
        list("rewrite", code),
        list("access", code),
        list("header_filter", code),
        list("body_filter", code),
        list("log", code),
    ]
}

pub const AT_LEAST_ONE_PHASE: DocumentRule = DocumentRule::AtLeastOneOf(&[
    "config.certificate",
    "config.rewrite",
    "config.access",
    "config.header_filter",
    "config.body_filter",
    "config.log",
]);

/// All code that can run before the response has ended is assumed to keep clients out.
pub(crate) const PROTECTION: Protection = Protection {
    kind: ProtectionKind::Code,
    summary: |config| match refusing_phases(config).as_slice() {
        [] => "Lua code".to_owned(),
        phases => format!("Lua code in {}", phases.join(", ")),
    },
    loophole: |config| refusing_phases(config).is_empty().then_some("no code runs before the response"),
    stranger: |config, _| match refusing_phases(config).is_empty() {
        true => StrangerFate::Passes,
        false => StrangerFate::Undecided,
    },
    rules: &[FieldRule::Harmless(&["certificate", "log"])],
};

/// The code is not run for this. It is searched for the names of the functions that change the forwarded request.
pub(crate) const FORWARDING: Forwarding = Forwarding {
    path: |config| {
        let names = ["set_path", "set_uri(", "upstream_uri", "set_method", "set_target", "set_upstream"];
        let diverts = request_code(config).any(|code| names.iter().any(|name| code.contains(name)));
        if diverts { ForwardedPath::Unknown } else { ForwardedPath::Unchanged }
    },
    removed_headers: |config| {
        let editing = request_code(config).filter(|code| code.contains("clear_header") || code.contains("set_header"));
        editing.flat_map(|code| code.split(['"', '\''])).filter(|text| text.contains('-')).collect()
    },
    ..Forwarding::UNCHANGED
};

/// Returns the functions that run before the request is forwarded.
fn request_code(config: ConfigView<'_>) -> impl Iterator<Item = &str> {
    ["rewrite", "access"].into_iter().flat_map(move |phase| config.texts(phase))
}

/// Returns the phases that have code, and in which code can refuse a request or withhold its response.
fn refusing_phases(config: ConfigView<'_>) -> Vec<&'static str> {
    let phases = ["rewrite", "access", "header_filter", "body_filter"];
    phases.into_iter().filter(|phase| !config.list(phase).is_empty()).collect()
}

/// Checks the syntax of one function, and that the members of `kong` and `ngx` exist that it calls. `plugin` is the plugin's name, for the error text.
pub fn check_code(plugin: &str, code: &Value) -> Result<(), String> {
    let code = code.as_str().unwrap_or_default();
    crate::check_syntax(code, code).map_err(|error| format!("error parsing {plugin}: {error}"))?;
    crate::check_functions(code)
}

/// An instance of one of the plugins.
struct FunctionPlugin(Arc<PhaseFunctions>);

pub fn build(build: BuildContext<'_>) -> BuildResult {
    Ok(Box::new(FunctionPlugin(Arc::new(PhaseFunctions::new(&build)?))))
}

impl Plugin for FunctionPlugin {
    fn reads_customers_late(&self) -> bool {
        let phases = self.phases();
        phases.body_filter || phases.log
    }

    fn limits(&self) -> DeclaredLimits {
        crate::limits()
    }

    fn reads_request_map(&self) -> bool {
        false
    }

    fn phases(&self) -> Phases {
        let functions = &self.0;
        // Functions can set response headers before there is a response. The phase `header_filter` adds them to it.
        let sets_headers = !(functions.rewrite.is_empty() && functions.access.is_empty());
        let filters_body = !functions.body_filter.is_empty();
        Phases {
            rewrite: !functions.rewrite.is_empty(),
            header_filter: sets_headers || !functions.header_filter.is_empty(),
            body_filter: filters_body,
            // The phase `log` also adds the members that functions set in `body_filter`.
            log: filters_body || !functions.log.is_empty(),
            ..Phases::default()
        }
    }

    fn member_use(&self) -> MemberUse {
        let request = !(self.0.rewrite.is_empty() && self.0.access.is_empty());
        MemberUse::Code { request, response: !self.0.body_filter.is_empty() }
    }

    fn reads_response_variables(&self) -> bool {
        !(self.0.header_filter.is_empty() && self.0.body_filter.is_empty() && self.0.log.is_empty())
    }

    fn rewrite(&self, exchange: &mut Exchange<'_>) -> Step {
        if self.0.rewrite.is_empty() {
            return Step::Continue;
        }
        self.0.run(&self.0.rewrite, exchange, &LuaPhase::Rewrite)
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        if self.0.access.is_empty() {
            return Step::Continue;
        }
        self.0.run(&self.0.access, exchange, &LuaPhase::Access)
    }

    fn header_filter(&self, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
        LuaContext::move_to_head(exchange.extensions, head);
        let functions = &self.0.header_filter;
        if !functions.is_empty() && !self.0.run_later(functions, exchange, LuaPhase::HeaderFilter(head)) {
            exchange.extensions.insert(ResponseOverride::Abort);
        }
    }

    fn body_filter(&self, exchange: &mut Exchange<'_>, head: &ResponseHead) -> Option<Box<dyn BodyFilter>> {
        if self.0.body_filter.is_empty() {
            return None;
        }
        let functions = Arc::clone(&self.0);
        let run: PieceCode =
            Box::new(move |exchange, phase| functions.run_later(&functions.body_filter, exchange, phase));
        Some(Box::new(LuaFilter::new(run, exchange, head)))
    }

    fn log(&self, exchange: &mut Exchange<'_>, entry: &mut Arc<LogEntry>) {
        LuaContext::move_log_members(exchange.extensions, entry);
        if !self.0.log.is_empty() {
            self.0.run_later(&self.0.log, exchange, LuaPhase::Log(entry));
        }
    }
}

#[cfg(feature = "lua")]
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
