//! The functions of `kong` and `ngx`. The expected values are those of Kong's source, and of OpenResty where it was run.

mod bodies;
mod guards;
mod identity;
mod json;
mod pure;
mod request;
mod response;

use std::sync::Arc;

use serde_json::{Value, json};
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::{Plugin, Step};

use crate::testing::log::proxied_entry;
use crate::testing::{ExchangeFixture, build_validated};
use crate::testing::{block_on, evaluate_in, step_in};

/// Returns the result of code that runs in the phase `access`.
#[track_caller]
fn result(fixture: &mut ExchangeFixture, code: &str) -> Value {
    block_on(evaluate_in(&Tools::none(), fixture, code)).unwrap()
}

fn step(fixture: &mut ExchangeFixture, code: &str) -> Step {
    block_on(step_in(&Tools::none(), fixture, code))
}

fn function(phase: &str, code: &str) -> Box<dyn Plugin> {
    build_validated("post-function", json!({phase: [code]})).unwrap()
}

/// Returns the value of an expression in a phase after `access`.
fn later(fixture: &mut ExchangeFixture, phase: &str, expression: &str) -> Value {
    let plugin = function(phase, &format!("kong.ctx.shared.result = {expression}"));
    let mut head = ResponseHead::default();
    match phase {
        "header_filter" => plugin.header_filter(&mut fixture.exchange(), &mut head),
        "body_filter" => plugin.body_filter(&mut fixture.exchange(), &head).unwrap().filter(b"", true, &mut Vec::new()),
        _ => plugin.log(&mut fixture.exchange(), &mut Arc::new(proxied_entry())),
    }
    result(fixture, "local result = kong.ctx.shared.result kong.ctx.shared.result = nil return result")
}
