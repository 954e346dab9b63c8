//! `ngx.shared`, `resty.lock` and `resty.lrucache`.

use futures_util::FutureExt;
use tidegate_core::plugin::tools::Tools;

use crate::shared::tests::{TestNode, check_all, run};
use crate::testing::{block_on, check_error, evaluate_in, request};

/// OpenResty gives the same results, in this order.
const DICT_CASES: &[(&str, &str)] = &[
    ("ngx.shared.undeclared, type(d), d:capacity()", "nil table 16384"),
    ("d:get('k')", "nil"),
    ("d:get_stale('k')", "nil"),
    ("d:set('k', 'v')", "true nil false"),
    ("d:get('k')", "v"),
    ("d:get_stale('k')", "v nil false"),
    ("d:ttl('k')", "0"),
    ("d:add('k', 1)", "false exists false"),
    ("d:safe_add('k', 1)", "false exists false"),
    ("d:add('new', nil)", "false attempt to add or replace nil values false"),
    ("d:replace('new', 1)", "false not found false"),
    ("d:incr('k', 1)", "nil not a number"),
    ("d:replace('k', false, 100, 7)", "true nil false"),
    ("d:get('k')", "false 7"),
    ("math.ceil(d:ttl('k') / 100), d:expire('k', 0), d:ttl('k')", "1 true 0"),
    ("d:set('k', {})", "nil bad value type"),
    ("d:set(nil, 1)", "nil nil key"),
    ("d:get('')", "nil empty key"),
    ("d:get(('k'):rep(65536))", "nil key too long"),
    ("d:safe_set(1.5, 2), d:get('1.5')", "true 2"),
    ("d:set(1.5, nil), d:get(1.5)", "true nil"),
    ("d:delete('k')", "true nil false"),
    ("d:ttl('k')", "nil not found"),
    ("d:expire('k', 1)", "nil not found"),
    ("d:incr('n', 1)", "nil not found"),
    ("d:incr('n', 1, 10, 100)", "11 nil false"),
    ("d:incr('n', '-0.5')", "10.5"),
    ("d:lpush('n', 1)", "nil value not a list"),
    ("d:llen('n')", "nil value not a list"),
    ("d:rpop('n')", "nil value not a list"),
    ("d:lpush('l', true)", "nil bad value type"),
    ("d:lpush('l', 'b'), d:lpush('l', 'a'), d:rpush('l', 3), d:llen('l')", "1 2 3 3"),
    ("d:get('l')", "nil value is a list"),
    ("table.concat(d:get_keys(), ','), #d:get_keys(1), #d:get_keys(0)", "n,l 1 2"),
    ("d:lpop('l'), d:rpop('l'), d:rpop('l'), d:llen('l'), d:lpop('l')", "a 3 b 0 nil"),
    (
        "d:set('k', 'old', 0.001), ngx.sleep(0.01), d:get('k'), d:ttl('k') < 0, d:get_stale('k')",
        "true nil nil true old nil true",
    ),
    ("d:flush_expired(), d:flush_all(), d:get('n'), #d:get_keys()", "1 nil nil 0"),
    ("d:set('k', ('v'):rep(20000))", "false no memory false"),
];

#[test]
fn a_dict_has_the_results_of_openresty() {
    TestNode::start();
    run("d = ngx.shared.small");
    check_all(DICT_CASES);
    check_error("d:set('k', 1, -1)", r#"bad "exptime" argument"#);
    check_error("d:incr('k', 1, nil, 1)", r#"must provide "init" when providing "init_ttl""#);
    check_error("d.get('k')", r#"bad "zone" argument"#);
}

#[test]
fn a_full_dict_evicts_the_least_recently_used_entries() {
    TestNode::start();
    run("d = ngx.shared.small  d:set('used', 1)  for i = 1, 1000 do d:set(i, ('v'):rep(100)) d:get('used') end");
    check_all(&[
        ("d:get('used'), d:get(1), d:get(1000) ~= nil, d:free_space() < 300", "1 nil true true"),
        ("d:safe_set('k', ('v'):rep(300))", "false no memory false"),
        ("d:set('k', ('v'):rep(300))", "true nil true"),
    ]);
}

#[test]
fn workers_share_a_dict_and_a_lock() {
    let node = TestNode::start();
    let code = "
        local d, lock = ngx.shared.kong, require('resty.lock'):new('kong_locks', { timeout = 30, max_step = 0.001 })
        for _ = 1, 1000 do d:incr('atomic', 1, 0) end
        for _ = 1, 10 do
          assert(lock:lock('guard'))
          local count = d:get('guarded') or 0
          ngx.sleep(0.001)
          d:set('guarded', count + 1)
          assert(lock:unlock())
        end";
    std::thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| {
                node.join();
                run(code);
            });
        }
    });
    check_all(&[("ngx.shared.kong:get('atomic'), ngx.shared.kong:get('guarded')", "3000 30")]);
}

#[test]
fn a_lock_outlives_its_call_unless_that_is_cut_off() {
    TestNode::start();
    run("function new(options) return require('resty.lock'):new('small', options or { timeout = 0 }) end
         a, b = new(), new({ timeout = 0.003 })");
    check_all(&[
        ("require('resty.lock'):new('undeclared')", "nil dictionary not found"),
        ("a:lock('k'), a:lock('k')", "0 nil locked"),
        ("b:lock('k')", "nil timeout"),
        ("a:expire(0.001), ngx.sleep(0.01), b:lock('k')", "true nil 0"),
        ("a:unlock(), a:unlock()", "1 nil unlocked"),
        ("a:lock('k')", "nil timeout"),
    ]);
    check_error("assert(a:lock('failed')) error('x')", "x");
    let abandoned = "kept = new() assert(kept:lock('abandoned')) ngx.sleep(60)";
    assert!(block_on(async { evaluate_in(&Tools::none(), &mut request(), abandoned).now_or_never() }).is_none());
    check_all(&[("new():lock('failed'), new():lock('abandoned')", "0 0")]);
}

#[test]
fn an_lrucache_keeps_the_most_recently_used_values() {
    TestNode::start();
    run("c = require('resty.lrucache').new(2)  c:set('a', 1)  c:set('b', false, nil, 7)");
    check_all(&[
        ("c:get('b')", "false nil 7"),
        ("c:get('a')", "1 nil 0"),
        ("c:set('c', 3, -1), c:count(), c:capacity(), table.concat(c:get_keys()), c:get('b')", "nil 2 2 ca nil"),
        ("c:get('c')", "nil 3 0"),
        ("c:delete('c'), c:delete('c'), #c:get_keys(5), c:flush_all(), c:count()", "true false 1 nil 0"),
        ("require('resty.lrucache.pureffi').new(0)", "nil size too small"),
    ]);
}
