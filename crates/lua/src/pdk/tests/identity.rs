//! Consumers, credentials, and the other members of `ngx.ctx` and `kong.ctx`.

use std::sync::Arc;

use serde_json::json;
use tidegate_core::plugin::directory::Directory;
use tidegate_core::plugin::exchange::request_edits::TargetEdit;
use tidegate_core::plugin::testing::principal;
use tidegate_entity::{Entity, Kind};
use tidegate_plugin_kit::identity::{JwtInAuthorization, VerifiedJwt};
use uuid::Uuid;

use crate::pdk::tests::{function, later, result};
use crate::testing::check;
use crate::testing::{ExchangeFixture, describe};

#[test]
fn context_tables_keep_their_members() {
    check("(function() kong.ctx.shared.a = 1 ngx.ctx.a = 2 return kong.ctx.shared.a + ngx.ctx.a end)()", json!(3));
    check("(function() kong.ctx.shared = {b = 1} return kong.ctx.shared end)()", json!({"b": 1}));
    check("kong.ctx.plugin.a or kong.ctx.shared.b or ngx.ctx.a", json!(null));
}

#[test]
fn more_exchanges_than_handles_have_context_tables() {
    let plugin = function("access", "kong.ctx.shared.a, kong.ctx.plugin.a, ngx.ctx.a = 1, 1, 1");
    let mut fixture = ExchangeFixture::get("/");
    let mut run = || {
        assert_eq!(describe(&plugin.access(&mut fixture.exchange())), "continue");
        std::mem::take(fixture.exchange().extensions)
    };
    let _in_progress: Vec<_> = (0..9_000).map(|_| run()).collect();
}

#[test]
fn the_verified_token_is_shared() {
    let both = "{kong.ctx.shared.authenticated_jwt_token, ngx.ctx.authenticated_jwt_token}";
    let mut fixture = ExchangeFixture::get("/").with_header("authorization", "bearer  a.b.c");
    assert_eq!(result(&mut fixture, &format!("return {both}")), json!({}));
    fixture.exchange().extensions.insert(JwtInAuthorization);
    assert_eq!(result(&mut fixture, &format!("return {both}")), json!(["a.b.c", "a.b.c"]));
    let mut fixture = ExchangeFixture::get("/");
    fixture.exchange().extensions.insert(VerifiedJwt(b"d.e.f"[..].into()));
    assert_eq!(later(&mut fixture, "body_filter", both), json!(["d.e.f", "d.e.f"]));
}

#[test]
fn a_stored_consumer_is_set_and_read() {
    let (mut directory, consumer) = (Directory::default(), principal(7, Some("ann"), None));
    directory.consumers.insert(consumer.id, Arc::clone(&consumer));
    directory.consumers_by_username.insert("ann".into(), consumer);
    let mut fixture = ExchangeFixture::get("/").with_directory(&Arc::new(directory));
    let mut exchange = fixture.exchange();
    let code = "ngx.ctx.authenticated_consumer = kong.client.load_consumer('ann', true)
        assert(kong.client.get_consumer() == ngx.ctx.authenticated_consumer)";
    assert_eq!(describe(&function("access", code).access(&mut exchange)), "continue");
    assert_eq!(exchange.consumer.unwrap().id, Uuid::from_u128(7));
}

#[test]
fn the_context_has_the_route_its_captures_and_the_target() {
    let mut fixture = ExchangeFixture::get("/").with_route_path(r"~/a/(?<id>\d+)", "/a/7");
    let mut route = json!({"id": Uuid::nil(), "name": "r", "tags": [], "paths": ["/", "/pa", "~/a", "/paths"]});
    fixture.details.route = Entity::from_doc(Kind::ROUTES, route.as_object().unwrap()).map(Arc::new);
    fixture.details.variables.progress.started_at_ms = 5;
    route["ws_id"] = json!(tidegate_core::plugin::entry::WORKSPACE.to_string());
    let code = "local ctx = ngx.ctx
        assert(ctx.route == kong.router.get_route() and ctx.router_matches.uri == '/pa')
        ctx.balancer_data.port, ctx.balancer_data.host = 81, 'b.test'
        return {ctx.route, ctx.router_matches.uri_captures, ctx.balancer_data.port, ctx.KONG_PROCESSING_START}";
    result(&mut fixture, "kong.service.set_target('a.test', 80)");
    assert_eq!(result(&mut fixture, code), json!([route, {"0": "/a/7", "1": "7", "id": "7"}, 81, 5]));
    let target = fixture.request_edits.destination.unwrap().target;
    assert_eq!(target, Some(TargetEdit::Host { host: "b.test".into(), port: 81 }));
}
