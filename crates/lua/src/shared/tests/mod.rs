//! Tests of the Lua functions, on a node whose catalog and peers the tests play.

mod cache;
mod db;
mod dict;
mod events;

use std::sync::{Arc, Mutex};

use serde_json::{Value, json};
use tidegate_base::lock::Lock;
use tidegate_counters::counter::{CounterOptions, Counters};
use tidegate_entity::catalog::Catalog;
use tidegate_entity::catalog::conflicts::EntitiesInForce;
use tidegate_entity::catalog::journal::JournalPosition;
use tidegate_entity::{Change, Entity, Kind};
use uuid::Uuid;

use crate::node::events::LuaClusterEvent;
use crate::node::{DETACHED, LuaHost, LuaNode, LuaSharedOptions};
use crate::testing::{check_error, evaluate};

/// `show` joins all its arguments, so that a test sees the number of results. `await` waits for a condition.
const PRELUDE: &str = "
    function show(...)
      local texts = {}
      for i = 1, select('#', ...) do texts[i] = tostring((select(i, ...))) end
      return table.concat(texts, ' ')
    end
    function await(condition)
      for _ = 1, 20000 do if condition() then return end ngx.sleep(0.001) end
      error('the condition does not come true')
    end
    function id(number) return ('00000000-0000-0000-0000-%012x'):format(number) end";

struct TestNode {
    node: Arc<LuaNode>,
    catalog: Arc<Mutex<Catalog>>,
    sent: Arc<Mutex<Vec<LuaClusterEvent>>>,
}

struct TestHost(Arc<Mutex<Catalog>>, Arc<Mutex<Vec<LuaClusterEvent>>>, Counters);

impl LuaHost for TestHost {
    fn entities_since(&self, position: Option<&JournalPosition>) -> (EntitiesInForce, JournalPosition) {
        self.0.locked().in_force_since(position)
    }

    fn broadcast(&self, event: &LuaClusterEvent) {
        self.1.locked().push(event.clone());
    }

    fn counters(&self) -> &Counters {
        &self.2
    }
}

impl TestNode {
    /// Creates a node of which this thread is a worker.
    fn start() -> Self {
        let options = LuaSharedOptions {
            dicts: [("small".to_owned(), 16 << 10)].into(),
            cache_bytes: 1 << 20,
            configuration: json!({"database": "off", "prefix": "/data", "trusted_ips": ["::1"], "region": null}),
            ..LuaSharedOptions::default()
        };
        let test = Self { node: Arc::new(LuaNode::new(options)), catalog: Arc::default(), sent: Arc::default() };
        let counters = Counters::new(CounterOptions { capacity: 1_024, ..CounterOptions::default() });
        test.node.attach(Box::new(TestHost(test.catalog.clone(), test.sent.clone(), counters)));
        test.join();
        test
    }

    /// Makes this thread a worker of the node.
    fn join(&self) {
        DETACHED.set(self.node.clone());
        run(PRELUDE);
    }

    /// Writes an entity, or deletes it if `doc` is null, without telling Lua.
    fn write_unnoticed(&self, kind: Kind, number: u128, doc: Value) {
        let change = Change { kind, id: id(number), entity: (!doc.is_null()).then(|| entity(kind, number, doc)) };
        self.catalog.locked().apply(&[change], Default::default());
    }

    fn write(&self, kind: Kind, number: u128, doc: Value) {
        self.write_unnoticed(kind, number, doc);
        self.node.follow_entities();
    }
}

fn id(number: u128) -> Uuid {
    Uuid::from_u128(number)
}

fn entity(kind: Kind, number: u128, mut doc: Value) -> Arc<Entity> {
    doc["id"] = json!(id(number));
    Arc::new(Entity::from_doc(kind, doc.as_object().unwrap()).unwrap())
}

#[track_caller]
fn run(code: &str) {
    evaluate(code).unwrap();
}

/// Checks all results of each expression.
#[track_caller]
fn check_all(cases: &[(&str, &str)]) {
    for (expression, expected) in cases {
        assert_eq!(evaluate(&format!("return show({expression})")), Ok(json!(expected)), "{expression}");
    }
}

#[test]
fn settings_can_be_read_but_not_changed() {
    TestNode::start();
    check_all(&[
        ("kong.configuration.database, kong.configuration.trusted_ips[1], kong.configuration.region", "off ::1 nil"),
        (
            "kong.configuration.remove_sensitive().prefix, ngx.config.prefix(), ngx.config.subsystem",
            "/data /data/ http",
        ),
        ("ngx.worker.count(), ngx.worker.exiting(), kong.db.strategy", "1 false off"),
    ]);
    check_error("kong.configuration.database = 'x'", "cannot write to configuration");
}

#[test]
fn a_counter_admits_up_to_its_limit_for_each_key() {
    TestNode::start();
    // Sliding, so that the end of a window changes no result.
    run("new = require('tidegate.counters').new  logins = new('logins', { limit = 3, window = 6e7, sliding = true })");
    check_all(&[
        ("logins:hit('ann')", "true 2 0"),
        ("logins:hit('ann', 2)", "true 0 0"),
        ("(logins:hit('ann')), select(3, logins:hit('ann')) > 0, logins:count('ann')", "false true 3"),
        ("logins:add('ann', 4), logins:count('ann'), logins:count('bob')", "nil 7 0"),
        ("new('other', { limit = 3, window = 6e7, sliding = true }):count('ann')", "0"),
        ("new('logins', { limit = 9, window = 6e7, sliding = true }):hit('ann')", "true 1 0"),
    ]);
    check_error("new('a', { limit = 0, window = 1 })", "limit must be a whole number from 1 to 4294967295, not 0");
    check_error("new('a', { limit = 1 })", "window must be a whole number");
    check_error("new('a', { limit = 1, window = 1, slide = true })", "unknown option 'slide'");
    check_error("logins:hit(nil)", "key must be a string, not nil");
    check_error("logins:hit('ann', -1)", "amount must be a whole number");
}
