//! An instance of a custom plugin: runs the methods of the handler as the phases of an exchange.
//!
//! An error before the response ends the request with status 500. In a filter it breaks the response off, because the
//! filter may be there to withhold something.

use std::sync::Arc;

use mlua::{Function, Lua, Table};
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::entry::LogEntry;
use tidegate_core::plugin::exchange::body_members::MemberUse;
use tidegate_core::plugin::exchange::response_control::{ResponseBuffering, ResponseOverride};
use tidegate_core::plugin::limits::DeclaredLimits;
use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::{BodyFilter, BuildResult, Exchange, Phases, Plugin, PluginState, Step};

use crate::body_filter::LuaFilter;
use crate::call::LuaPhase;
use crate::context::LuaContext;
use crate::custom::configs::InstanceConfig;
use crate::custom::handlers;
use crate::custom::registry::HandlerMethod;
use crate::engine::current::{Origin, Phase};
use crate::engine::errors::describe;
use crate::{phase, worker};

struct CustomInstance(Arc<HandlerCalls>);

/// Calls the methods of a handler with the config of one instance.
struct HandlerCalls {
    config: Arc<InstanceConfig>,
    origin: Origin,
    tools: Tools,
    /// Has the bit with the number of each `HandlerMethod` that the handler has.
    methods: u16,
}

pub(super) fn build(config: InstanceConfig, tools: &Tools) -> BuildResult {
    let origin = Origin { plugin: config.plugin.declaration.name, instance: config.id };
    let methods = config.plugin.methods.iter().map(|method| 1 << *method as u16).sum();
    let calls = HandlerCalls { config: Arc::new(config), origin, tools: tools.clone(), methods };
    Ok(Box::new(CustomInstance(Arc::new(calls))))
}

impl Plugin for CustomInstance {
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
        use HandlerMethod::{Access, BodyFilter, HeaderFilter, Log, Response, Rewrite};
        let has = |method| self.0.has(method);
        Phases {
            rewrite: has(Rewrite),
            // This phase also adds the response headers that earlier ones have set.
            header_filter: has(Rewrite) || has(Access) || has(Response) || has(HeaderFilter),
            body_filter: has(BodyFilter),
            // This phase also adds the members of the log that `body_filter` has set.
            log: has(BodyFilter) || has(Log),
            ..Phases::default()
        }
    }

    fn member_use(&self) -> MemberUse {
        use HandlerMethod::{Access, BodyFilter, Response, Rewrite};
        let has = |method| self.0.has(method);
        MemberUse::Code { request: has(Rewrite) || has(Access), response: has(Response) || has(BodyFilter) }
    }

    fn reads_response_variables(&self) -> bool {
        use HandlerMethod::{BodyFilter, HeaderFilter, Log, Response};
        [Response, HeaderFilter, BodyFilter, Log].into_iter().any(|method| self.0.has(method))
    }

    fn rewrite(&self, exchange: &mut Exchange<'_>) -> Step {
        if is_stream(exchange) {
            return Step::Continue;
        }
        self.0.step(HandlerMethod::Rewrite, Phase::Rewrite, exchange)
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        if is_stream(exchange) {
            return self.0.step(HandlerMethod::Preread, Phase::Access, exchange);
        }
        if self.0.has(HandlerMethod::Response) {
            exchange.extensions.insert(ResponseBuffering::ForResponsePhase);
        }
        self.0.step(HandlerMethod::Access, Phase::Access, exchange)
    }

    fn response(&self, exchange: &mut Exchange<'_>) -> Step {
        self.0.step(HandlerMethod::Response, Phase::Response, exchange)
    }

    fn header_filter(&self, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
        LuaContext::move_to_head(exchange.extensions, head);
        let is_aborted = |exchange: &Exchange<'_>| matches!(exchange.extensions.find(), Some(ResponseOverride::Abort));
        if self.0.has(HandlerMethod::HeaderFilter)
            && !is_aborted(exchange)
            && !self.0.run(HandlerMethod::HeaderFilter, LuaPhase::HeaderFilter(head), exchange)
        {
            exchange.extensions.insert(ResponseOverride::Abort);
        }
    }

    fn body_filter(&self, exchange: &mut Exchange<'_>, head: &ResponseHead) -> Option<Box<dyn BodyFilter>> {
        let calls = self.0.has(HandlerMethod::BodyFilter).then(|| Arc::clone(&self.0))?;
        let run = move |exchange: &mut Exchange<'_>, phase: LuaPhase<'_>| {
            calls.run(HandlerMethod::BodyFilter, phase, exchange)
        };
        Some(Box::new(LuaFilter::new(Box::new(run), exchange, head)))
    }

    fn log(&self, exchange: &mut Exchange<'_>, entry: &mut Arc<LogEntry>) {
        LuaContext::move_log_members(exchange.extensions, entry);
        if self.0.has(HandlerMethod::Log) {
            self.0.run(HandlerMethod::Log, LuaPhase::Log(entry), exchange);
        }
    }

    fn state(&self) -> Option<PluginState> {
        Some(self.0.config.clone())
    }
}

impl HandlerCalls {
    fn has(&self, method: HandlerMethod) -> bool {
        self.methods & (1 << method as u16) != 0
    }

    /// Runs a method that can wait and respond, if the handler has it.
    fn step(&self, method: HandlerMethod, phase: Phase, exchange: &mut Exchange<'_>) -> Step {
        if !self.has(method) {
            return Step::Continue;
        }
        let step = self.call(method, exchange, |lua, function, arguments, exchange| {
            phase::step(lua, phase, self.origin, function, arguments, exchange)
        });
        step.unwrap_or_else(|reason| Step::Fail(reason.into()))
    }

    /// Runs a method that can neither wait nor respond. Returns whether it succeeded.
    fn run(&self, method: HandlerMethod, phase: LuaPhase<'_>, exchange: &mut Exchange<'_>) -> bool {
        let succeeded = self.call(method, exchange, |lua, function, arguments, exchange| {
            phase::run(lua, self.origin, function, arguments, exchange, phase)
        });
        succeeded.inspect_err(|reason| tracing::error!("{reason}")).unwrap_or(false)
    }

    /// Passes a method with its arguments, the handler and the config, to `run`.
    fn call<T>(
        &self,
        method: HandlerMethod,
        exchange: &mut Exchange<'_>,
        run: impl FnOnce(&Lua, &Function, (&Table, &Table), &mut Exchange<'_>) -> T,
    ) -> Result<T, String> {
        let called = worker::state_for(&self.tools, exchange).and_then(|lua| {
            let called = handlers::of_instance(&lua, &self.config).and_then(|(handler, config)| {
                Ok(run(&lua, handler.method(method)?, (&handler.table, &config), exchange))
            });
            called.map_err(|error| describe(&error))
        });
        called.map_err(|reason| format!("cannot run the plugin {}: {reason}", self.origin))
    }
}

fn is_stream(exchange: &Exchange<'_>) -> bool {
    !exchange.details.scheme().starts_with("http")
}
