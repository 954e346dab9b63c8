//! Reads the members of `kong.ctx.shared` for the conditions of plugins, without running any code.

use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::directory::groups::AuthenticatedGroups;
use tidegate_entity::syntax::condition::source::{ConditionBudget, Undecided};
use tidegate_entity::syntax::condition::value::ConditionValue;
use tidegate_plugin_kit::identity::verified_jwt;

#[cfg(not(feature = "lua"))]
use crate::absent::shared_member;
#[cfg(feature = "lua")]
use crate::pdk::condition_values::shared_member;

/// Returns a member, or null. The bundled plugins keep their two members outside of Lua.
pub fn read(
    exchange: &Exchange<'_>,
    key: &str,
    budget: &ConditionBudget,
) -> Result<ConditionValue<'static>, Undecided> {
    let of_bundled_plugin = match key {
        "authenticated_jwt_token" => verified_jwt(exchange).map(|token| ConditionValue::Text(token.to_vec().into())),
        "authenticated_groups" => exchange.extensions.find().map(|AuthenticatedGroups(groups)| {
            ConditionValue::List(groups.names().map(|name| ConditionValue::text(name.to_owned())).collect())
        }),
        _ => None,
    };
    of_bundled_plugin.map_or_else(|| shared_member(exchange, key, budget), Ok)
}
