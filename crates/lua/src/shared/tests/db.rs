//! Tests of how Lua code reaches entities with `kong.db`, and secrets with `kong.vault`.

use std::sync::Arc;

use serde_json::json;
use tidegate_core::plugin::tools::Tools;
use tidegate_entity::Kind;
use tidegate_entity::secrets::Secrets;

use crate::shared::tests::{TestNode, check_all, id, run};
use crate::testing::{block_on, check_error, evaluate_in, request};

fn start() {
    let node = TestNode::start();
    for (number, name) in [(1, "ann"), (2, "bob"), (3, "eve")] {
        node.write(Kind::CONSUMERS, number, json!({"username": name, "custom_id": null, "tags": [name, "all"]}));
    }
    for (number, consumer, group) in [(4, 1, "a:b"), (5, 2, "x"), (6, 1, "c")] {
        node.write(Kind::ACLS, number, json!({"consumer": {"id": id(consumer)}, "group": group}));
    }
    for (number, key, expires_at) in [(7, "expired", 1_i64), (8, "k:1", 1 << 40)] {
        let credential = json!({"consumer": {"id": id(1)}, "key": key, "expires_at": expires_at});
        node.write(Kind::KEYAUTH_CREDENTIALS, number, credential);
    }
    node.write(Kind::PLUGINS, 9, json!({"name": "cors", "service": {"id": id(20)}, "config": {"max_age": 5}}));
    node.write(Kind::KEYS, 10, json!({"name": "signing", "kid": "urn:1", "set": null}));
    node.write(Kind::VAULTS, 11, json!({"name": "env", "prefix": "mine", "config": {"prefix": "my_"}}));
    run("db = kong.db
         function list(field, next) local all = {} for row in next do all[#all + 1] = row[field] end return table.concat(all, ',') end
         function by_key(dao, ...) return dao:select_by_cache_key(dao:cache_key(...)) end");
}

#[test]
fn entities_are_found_by_id_by_unique_fields_and_by_cache_key() {
    start();
    check_all(&[
        ("db.consumers:select({ id = id(1) }).username, db.consumers:select({ id = id(9) })", "ann nil"),
        ("db.consumers:select_by_username('bob').custom_id, db.consumers:select_by_custom_id('x')", "nil nil"),
        ("db.consumers:select_by_username('bob', { nulls = true }).custom_id == ngx.null", "true"),
        ("select(3, db.consumers:select({ id = 'ann' })).name, (db.consumers:select({}))", "invalid primary key nil"),
        (
            "db.keyauth_credentials:select_by_key('k:1').ttl > 0, db.keyauth_credentials:select_by_key('expired')",
            "true nil",
        ),
        (
            "db.keys:select_by_name('signing').kid, db.consumers.schema.name, db.cache_purges, db.own",
            "urn:1 consumers nil nil",
        ),
        ("by_key(db.acls, id(1), 'a:b').id == id(4), by_key(db.acls, id(2), 'a:b')", "true nil"),
        ("by_key(db.plugins, 'cors', nil, id(20)).config.max_age, by_key(db.plugins, 'cors')", "5 nil"),
        ("by_key(db.keys, { kid = 'urn:1' }).name, by_key(db.keyauth_credentials, 'k:1').key", "signing k:1"),
        ("db.keyauth_credentials:select_by_cache_key('k:1').key", "k:1"),
        ("(db.consumers:cache_key('ann'):gsub('[%x-]+$', 'WS'))", "consumers:ann:::::WS"),
        ("db.consumers:cache_key({ id = id(1), username = 'ann' }) == db.consumers:cache_key(id(1))", "true"),
    ]);
    check_error("db.consumers:select('ann')", "test.lua:1: primary_key must be a table");
    check_error("db.consumers:select_by_username(nil)", "username must be a string");
    check_error("db.consumers:cache_key(nil)", "test.lua:1: key must be a string or an entity table");
}

#[test]
fn lists_have_pages() {
    start();
    check_all(&[
        ("list('username', db.consumers:each()), list('username', db.consumers:each(1))", "ann,bob,eve ann,bob,eve"),
        ("list('group', db.acls:each_for_consumer({ id = id(1) }, 1))", "a:b,c"),
        ("list('key', db.keyauth_credentials:each(1)), #db.routes:page()", "k:1 0"),
        ("list('username', db.consumers:each(9, { tags = { 'ann', 'eve' }, tags_cond = 'or' }))", "ann,eve"),
        ("db.consumers:page(2, select(4, db.consumers:page(2)))[1].username", "eve"),
        ("#db.acls:page_for_consumer({ id = id(2) }), (db.acls:page_for_consumer({}))", "1 nil"),
        (
            "(db.consumers:each(0)()), (select(2, db.consumers:page(0)))",
            "false size must be an integer between 1 and 50000",
        ),
        ("select(3, db.consumers:page(1, 'x')).name", "invalid offset"),
    ]);
}

#[test]
fn a_write_that_fails_returns_the_reason() {
    start();
    check_all(&[
        ("db.consumers:insert({ username = 'new' })", "nil the entity was not written: no node is running"),
        ("select(3, db.consumers:update_by_username('new', {})).name", "not found"),
        ("db.consumers:delete_by_username('new')", "true"),
        ("select(3, db.consumers:upsert({}, { username = 'new' })).name", "invalid primary key"),
    ]);
    check_error("db.consumers:upsert({ id = id(1) })", "entity must be a table");
}

#[test]
fn references_are_resolved_with_the_vaults_of_the_node() {
    start();
    let secrets = Secrets::new([("MY_A".to_owned(), "secret".to_owned())].into(), "");
    let tools = Tools { secrets: Arc::new(secrets), ..Tools::none() };
    let code = "local vault = kong.vault
        return show(vault.is_reference('{vault://a/b}'), vault.is_reference(1), vault.get('{vault://env/my-a}'),
          vault.get('{vault://mine/a}'), vault.get('{vault://env/b}'))";
    let expected =
        "true false secret secret nil could not get value from external vault (environment variable B is not set)";
    assert_eq!(block_on(evaluate_in(&tools, &mut request(), code)), Ok(json!(expected)));
}
