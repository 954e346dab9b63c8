//! `kong.worker_events` and `kong.cluster_events`.

use std::sync::Barrier;

use serde_json::{Value, json};
use tidegate_base::lock::Lock;
use tidegate_entity::Kind;

use crate::node::events::{LuaClusterEvent, NodeEvent};
use crate::shared::tests::{TestNode, check_all, run};
use crate::testing::check_error;

/// `note` is a handler, and `noted` returns the arguments of its next calls.
fn start() -> TestNode {
    let node = TestNode::start();
    run("events, notes = kong.worker_events, {}
         function note(...) notes[#notes + 1] = show(...) end
         function noted(count)
           await(function() return #notes >= count end)
           local text = table.concat(notes, ', ')
           notes = {}
           return text
         end");
    node
}

#[test]
fn handlers_get_their_events_in_order_although_one_fails() {
    start();
    run("events.register(error, 's')  events.register(note, 's', 'a', 'b')  events.register(note, 'last')");
    check_all(&[
        (
            "events.post('s', 'a', 1), events.post('s', 'c'), events.post('s', 'b'), noted(2)",
            "done done done 1 a s nil, nil b s nil",
        ),
        ("events.post_local('s', 'a', print), noted(1) == show(print, 'a', 's')", "done true"),
        ("events.unregister(note, 's', 'a'), events.unregister(note, 's', 'a')", "true false"),
        ("events.post('s', 'a'), events.post('last', 'x', true), noted(1)", "done done true x last nil"),
        ("events.post('s', 'a', ('x'):rep(70000))", "nil the data of the event has 70005 bytes, and may have 65535"),
    ]);
    check_error("for i = 1, 1000 do events.register(function() return i end, 's') end", "register them in init_worker");
}

#[test]
fn a_posted_event_reaches_all_workers_and_a_unique_one_or_one_of_a_peer_reaches_one() {
    let (node, has_registered) = (start(), Barrier::new(3));
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                node.join();
                run("local function count(data) ngx.shared.kong:incr(data, 1, 0) is_done = data == 'all' end
                     kong.worker_events.register(count, 's')  kong.cluster_events:subscribe('c', count)");
                has_registered.wait();
                run("await(function() return is_done end)");
            });
        }
        has_registered.wait();
        node.node.receive(LuaClusterEvent { channel: "c".to_owned(), data: "peer".into() });
        run("events.post('s', 'e', 'unique', 'u')  events.post('s', 'e', 'unique', 'u')  events.post('s', 'e', 'all')");
    });
    check_all(&[("ngx.shared.kong:get('all'), ngx.shared.kong:get('unique'), ngx.shared.kong:get('peer')", "2 1 1")]);
}

#[test]
fn a_broadcast_goes_to_the_peers() {
    let node = start();
    check_all(&[
        ("kong.cluster_events:broadcast('c', 'text')", "true"),
        ("kong.cluster_events:broadcast('c', {})", "nil data must be a string"),
        (
            "kong.cluster_events:broadcast(('c'):rep(2000), '')",
            "nil the channel of the event has 2000 bytes, and may have 1024",
        ),
    ]);
    assert_eq!(*node.sent.locked(), [LuaClusterEvent { channel: "c".to_owned(), data: "text".into() }]);
}

#[test]
fn changes_of_entities_and_invalidations_are_events() {
    let node = start();
    node.write(Kind::CONSUMERS, 1, json!({"username": "before"}));
    run("local function on_change(data, event)
           note(event, data.operation, data.schema.name, data.entity.username, data.old_entity and data.old_entity.username)
         end
         events.register(on_change, 'crud', 'consumers')  events.register(on_change, 'crud', 'consumers:delete')");
    node.write(Kind::CONSUMERS, 2, json!({"username": "ann"}));
    node.write(Kind::ROUTES, 3, json!({}));
    node.write(Kind::CONSUMERS, 2, json!({"username": "anna"}));
    node.write(Kind::CONSUMERS, 2, Value::Null);
    let expected = "consumers create consumers ann nil, consumers update consumers anna ann, \
                    consumers delete consumers anna nil, consumers:delete delete consumers anna nil";
    check_all(&[("noted(4)", expected)]);

    run("events.register(function(key) note(key:sub(1, 11)) end, 'mlcache', 'mlcache:invalidations:kong_db_cache')
         kong.cache:invalidate('own')");
    node.write(Kind::SERVICES, 4, json!({}));
    check_all(&[("noted(2)", "own, services:00")]);
}

#[test]
fn waiting_events_are_bounded_and_lost_ones_empty_the_cache() {
    let node = start();
    run("events.register(note, 'last')  kong.cache:safe_set('k', 1)
         local data, count = ('x'):rep(60000), 0
         while events.post('s', 'e', data) do count = count + 1 end
         assert(count < 300)
         await(function() return events.post('last', 'e', data) end)
         noted(1)");
    check_all(&[("kong.cache:probe('k')", "0 nil 1")]);
    (0..9_000).for_each(|_| _ = node.node.events.post(NodeEvent::Purged { cache: "other" }));
    run("events.post('last', 'e')  noted(1)");
    check_all(&[("kong.cache:probe('k')", "nil")]);
}
