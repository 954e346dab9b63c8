//! `kong.cache`.

use std::sync::Arc;

use futures_util::FutureExt;
use serde_json::{Value, json};
use tidegate_base::lock::Lock;
use tidegate_core::plugin::tools::{NodeIdentity, Tools};
use tidegate_entity::Kind;
use tidegate_entity::catalog::Catalog;

use crate::call::{LuaCall, LuaPhase};
use crate::engine;
use crate::engine::current::Phase;
use crate::node::events::LuaClusterEvent;
use crate::shared::tests::{TestNode, check_all, entity, id, run};
use crate::testing::{ORIGIN, block_on, check_error, evaluate_in, lua_state, request};

/// `give` is a callback that returns its arguments.
fn start() -> TestNode {
    let node = TestNode::start();
    run("c = kong.cache  function give(...) return ... end");
    node
}

#[test]
fn values_and_misses_are_kept_but_errors_are_not() {
    start();
    check_all(&[
        ("c:get('k')", "nil nil -1"),
        ("c:get('k', nil, give, nil, 'down')", "nil failed to get from node cache: down"),
        ("c:get('k', nil, error, 'up', 0)", "nil failed to get from node cache: callback threw an error: up"),
        ("c:get('k', nil, give, 'brief', nil, -1)", "brief nil 3"),
        ("c:get('k', nil, give, false)", "false nil 3"),
        ("c:get('k', nil, error)", "false nil 1"),
        ("c:probe('k')", "0 nil false"),
        ("kong.core_cache:probe('k')", "nil"),
        ("c:get('miss', nil, give)", "nil nil 3"),
        ("c:get('miss', nil, error)", "nil nil 1"),
        (
            "c:get('t', nil, give, { a = { ngx.null } }) == c:get('t'), select(3, c:probe('t')).a[1] == ngx.null",
            "true true",
        ),
        ("c:get('l1', { l1_serializer = string.upper }, give, 'v'), c:get('l1'), c:probe('l1')", "V V 0 nil v"),
        ("c:renew('k', { ttl = 60 }, give, 'new')", "new nil 60"),
        ("c:renew('k', nil, give, nil, 'down')", "nil failed to renew key in node cache: down"),
        ("unpack(c:get_bulk({ 'k', nil, error, nil, 'b', nil, give, 2, n = 2 }), 1, 6)", "new nil 1 2 nil 3"),
        ("c:invalidate_local('k'), c:get('k'), c:safe_set('k', 5), c:get('k')", "nil nil true 5 nil 2"),
        ("c:purge(), c:get('b')", "nil nil nil -1"),
    ]);
    check_error("c:get(1)", "test.lua:1: key must be a string");
    check_error("c:get('k', { ttl = -1 }, give)", "test.lua:1: opts.ttl must be >= 0");
    check_error("c:get('k', nil, give, { print })", "cannot serialize 'function'");
    check_all(&[("c:get('k', nil, give, 1)", "1 nil 3")]);
}

#[test]
fn an_expired_value_is_loaded_again_and_served_only_if_that_returns_an_error() {
    start();
    run("c:get('ttl', { ttl = 0.001 }, give, 'old')  c:get('returned', { ttl = 60 }, give, 'old', nil, 0.001)
         c:get('miss', { ttl = 60, neg_ttl = 0.001 }, give)  ngx.sleep(0.01)");
    check_all(&[
        ("c:probe('ttl'), c:get('miss', nil, give, 'new'), c:get('returned', nil, give, 'new')", "nil new new nil 3"),
        ("(c:get('ttl', nil, error))", "nil"),
        ("c:get('ttl', nil, give, nil, 'down')", "old nil 4"),
        ("c:get('ttl', nil, error), math.ceil(c:probe('ttl') / 30)", "old 1"),
    ]);
}

#[test]
fn the_cache_and_the_copies_of_a_worker_are_bounded() {
    start();
    (1..=200).for_each(|i| run(&format!("c:get('k{i}', nil, give, ('v'):rep(100000) .. {i})")));
    run("collectgarbage()");
    check_all(&[("c:probe('k1'), c:probe('k200'), collectgarbage('count') < 10000", "nil 0 true")]);
}

#[test]
fn the_callback_runs_once_for_all_workers() {
    let node = start();
    let code = "
        local function load()
          ngx.shared.kong:incr('loads', 1, 0)
          await(function() return ngx.shared.kong:get('callers') == 30 end)
          return { 'value' }
        end
        local function get()
          ngx.shared.kong:incr('callers', 1, 0)
          return kong.cache:get('k', nil, load)
        end
        local threads = {}
        for i = 1, 10 do threads[i] = ngx.thread.spawn(get) end
        for i = 1, 10 do assert(select(2, ngx.thread.wait(threads[i]))[1] == 'value') end";
    let has_state = std::sync::Barrier::new(3);
    std::thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| {
                node.join();
                has_state.wait();
                run(code);
            });
        }
    });
    check_all(&[("ngx.shared.kong:get('loads')", "1")]);
}

#[test]
fn another_call_takes_over_when_the_client_of_the_first_leaves() {
    start();
    let (tools, mut first, mut second) = (Tools::none(), request(), request());
    block_on(async {
        let mut leader = Box::pin(evaluate_in(&tools, &mut first, "c:get('k', nil, ngx.sleep, 60)"));
        let mut follower = Box::pin(evaluate_in(&tools, &mut second, "return c:get('k', nil, give, 'second')"));
        assert!(leader.as_mut().now_or_never().is_none() && follower.as_mut().now_or_never().is_none());

        // A phase that cannot wait runs its own callback.
        let lua = lua_state(&tools).unwrap();
        let code = lua.load("return show(c:get('k', nil, give, 'log'))").into_function().unwrap();
        let results = engine::run::call(&lua, Phase::Log, ORIGIN, &code, ()).unwrap();
        assert_eq!(results[0].to_string().unwrap(), "log nil 3");

        drop(leader);
        assert_eq!(follower.await, Ok(json!("second")));
    });
}

#[test]
fn sandboxed_code_has_a_cache_of_its_own() {
    start();
    run("c:safe_set('k', 'plugin')");
    let code = "kong.core_cache:get('k', nil, tostring, 'function')  return kong.cache:get('k') .. kong.cache.ttl";
    let (chunk, mut fixture) = (crate::function(code, &Arc::default()).unwrap(), request());
    let mut exchange = fixture.exchange();
    let result =
        crate::evaluate(&chunk, &mut LuaCall::new(&mut exchange, LuaPhase::Access, &NodeIdentity::default(), id(0)));
    assert_eq!(result, Ok(json!("function30")));
    check_all(&[("c:get('k'), kong.core_cache:get('k')", "plugin nil nil -1")]);
}

#[test]
fn an_invalidation_goes_to_the_peers_and_comes_from_them() {
    let node = start();
    run("c:invalidate_local('local')  c:invalidate('k')  c:get('k', nil, give, 1)");
    let event = LuaClusterEvent { channel: "invalidations".to_owned(), data: "k".into() };
    assert_eq!(*node.sent.locked(), std::slice::from_ref(&event));
    node.node.receive(event);
    check_all(&[("c:get('k')", "nil nil -1")]);
}

#[test]
fn a_change_invalidates_the_keys_of_the_old_and_the_new_entity() {
    let node = start();
    let acl = json!({"consumer": {"id": id(1)}, "group": "g"});
    node.write(Kind::CONSUMERS, 1, json!({"username": "ann", "custom_id": "a"}));
    run("local consumers, acls = kong.db.consumers, kong.db.acls
         keys = { consumers:cache_key(id(1)), consumers:cache_key('ann'), consumers:cache_key('anna'),
           consumers:cache_key('a'), consumers:cache_key('bob'), acls:cache_key(id(1)), acls:cache_key(id(1), 'g'), 'own' }
         function cached()
           local marks = ''
           for _, key in ipairs(keys) do marks = marks .. (select(3, c:get(key, nil, give, 1)) == 3 and '-' or '+') end
           return marks
         end
         cached()");
    node.write(Kind::CONSUMERS, 1, json!({"username": "anna", "custom_id": "a"}));
    check_all(&[("cached()", "----++++")]);
    node.write(Kind::ACLS, 2, acl);
    check_all(&[("cached()", "+++++--+")]);
    *node.catalog.locked() = Catalog::of([entity(Kind::CONSUMERS, 3, json!({"username": "bob"}))], Default::default());
    node.node.follow_entities();
    check_all(&[("cached(), kong.db.consumers:select_by_username('anna')", "-------- nil")]);
}

#[test]
fn code_finds_no_api_key_through_a_hash() {
    use tidegate_entity::syntax::key_hash::hash;

    let node = start();
    node.write(Kind::KEYAUTH_CREDENTIALS, 2, json!({"key": "clear", "consumer": {"id": id(1)}}));
    node.write(Kind::KEYAUTH_CREDENTIALS, 3, json!({"key": hash("hashed"), "consumer": {"id": id(1)}}));
    run("local credentials = kong.db.keyauth_credentials
         function outcome(key)
           local function try(method, text)
             local ok, found = pcall(credentials[method], credentials, text)
             return not ok and 'error' or found and 'found' or 'nil'
           end
           return try('select_by_key', key) .. ' ' .. try('select_by_cache_key', credentials:cache_key(key))
         end");
    check_all(&[
        ("outcome('clear')", "found found"),
        (&format!("outcome('{}')", hash("clear")), "nil nil"),
        ("outcome('hashed')", "error error"),
        (&format!("outcome('{}'):sub(1, 5)", hash("hashed")), "error"),
    ]);
}

#[test]
fn a_revoked_credential_does_not_stay_cached() {
    let node = start();
    let credential = json!({"key": "secret", "consumer": {"id": id(1)}});
    run("local credentials = kong.db.keyauth_credentials
         local function load(pause) local found = credentials:select_by_key('secret') ngx.sleep(pause) return found end
         function is_valid(pause) return c:get(credentials:cache_key('secret'), nil, load, pause) ~= nil end");

    // It is created and revoked between two updates.
    node.write_unnoticed(Kind::KEYAUTH_CREDENTIALS, 2, credential.clone());
    run("is_valid(0)");
    node.write(Kind::KEYAUTH_CREDENTIALS, 2, Value::Null);
    check_all(&[("is_valid(0)", "false")]);

    // It is revoked after a callback has read it.
    node.write(Kind::KEYAUTH_CREDENTIALS, 2, credential);
    let (tools, mut fixture) = (Tools::none(), request());
    block_on(async {
        let mut call = Box::pin(evaluate_in(&tools, &mut fixture, "return is_valid(0.05)"));
        assert!(call.as_mut().now_or_never().is_none());
        node.write(Kind::KEYAUTH_CREDENTIALS, 2, Value::Null);
        assert_eq!(call.await, Ok(json!(true)));
    });
    check_all(&[("is_valid(0)", "false")]);
}
