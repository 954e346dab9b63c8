//! Stands in for the Lua interpreter in builds without the cargo feature `lua`.

use serde_json::Value;
use tidegate_core::plugin::{Exchange, Step};
use tidegate_entity::syntax::condition::source::{ConditionBudget, Undecided};
use tidegate_entity::syntax::condition::value::ConditionValue;
use uuid::Uuid;

use crate::call::{LuaCall, LuaPhase};
use crate::chunk::LuaChunk;

pub(super) const REFUSAL: &str =
    "this build of tidegate cannot run Lua code: it was built without the cargo feature 'lua'";

pub(super) fn step(_: &[LuaChunk], _: &LuaPhase<'_>, _: Uuid, _: &mut Exchange<'_>) -> Step {
    Step::Fail(REFUSAL.into())
}

pub(super) fn run(_: &[LuaChunk], _: &mut LuaCall<'_, '_>) -> Result<(), String> {
    Err(REFUSAL.to_owned())
}

pub(super) fn evaluate(_: &LuaChunk, _: &mut LuaCall<'_, '_>) -> Result<Value, String> {
    Err(REFUSAL.to_owned())
}

pub(super) fn render(_: &LuaChunk, _: &mut LuaCall<'_, '_>) -> Result<Vec<u8>, String> {
    Err(REFUSAL.to_owned())
}

pub(super) fn shared_member(
    _: &Exchange<'_>,
    _: &str,
    _: &ConditionBudget,
) -> Result<ConditionValue<'static>, Undecided> {
    Ok(ConditionValue::Null)
}

pub(super) fn check_syntax(_: &str, _: &str) -> Result<(), String> {
    Err(REFUSAL.to_owned())
}

pub(super) fn check_functions(_: &str) -> Result<(), String> {
    Err(REFUSAL.to_owned())
}

pub(super) fn foreign_functions(_: &str) -> Vec<String> {
    Vec::new()
}
