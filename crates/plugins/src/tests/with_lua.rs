//! Lua code in one chain with other plugins.

use std::sync::Arc;

use serde_json::json;
use tidegate_core::plugin::Plugin;

use crate::testing::{ExchangeFixture, build_validated, describe};

fn function(phase: &str, code: &str) -> Box<dyn Plugin> {
    build_validated("pre-function", json!({phase: [code]})).unwrap()
}

#[test]
fn users_of_an_identity_provider_are_limited_and_logged_one_by_one() {
    let authenticate = function(
        "access",
        "local user = kong.request.get_header('user')
        kong.client.authenticate({id = user, username = 'u', own = 1}, {id = user})
        assert(kong.client.get_consumer().own == 1 and ngx.ctx.authenticated_credential.id == user)",
    );
    let limit = build_validated("rate-limiting", json!({"minute": 1})).unwrap();
    let counters = ExchangeFixture::get("/").counters;
    for (user, expected) in [("idp|1", "continue"), ("idp|2", "continue"), ("idp|1", "429")] {
        let mut fixture = ExchangeFixture::get("/").with_header("user", user).with_header("x-consumer-id", "forged");
        fixture.counters = Arc::clone(&counters);
        let mut exchange = fixture.exchange();
        assert_eq!(describe(&authenticate.access(&mut exchange)), "continue");
        assert!(describe(&limit.access(&mut exchange)).starts_with(expected), "{user}");
        assert_eq!(
            [&fixture.log_members["consumer"]["id"], &fixture.log_members["authenticated_entity"]["id"]],
            [user; 2]
        );
        assert_eq!(fixture.header("x-consumer-id"), None);
    }
}

#[test]
fn functions_assign_groups_for_the_plugin_acl() {
    let acl = build_validated("acl", json!({"allow": ["staff"]})).unwrap();
    let check = |code: &str, expected: &str| {
        let mut fixture = ExchangeFixture::get("/");
        let mut exchange = fixture.exchange();
        function("access", code).access(&mut exchange);
        assert_eq!(describe(&acl.access(&mut exchange)), expected, "{code}");
    };
    check("kong.ctx.shared.authenticated_groups = {'other', 'staff'}", "continue");
    check("ngx.ctx.authenticated_groups = {'staff'}", "continue");
    check("ngx.ctx.authenticated_groups = {'other'}", "403 You cannot consume this service");
    check("ngx.ctx.authenticated_groups = 'staff'", "401 Unauthorized");
}
