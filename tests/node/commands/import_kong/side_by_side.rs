//! Kong and tidegate both get writes and requests after the first import.

use std::time::Duration;

use serde_json::{Value, json};

use crate::commands::import_kong::ID;
use crate::commands::import_kong::shop::{await_keys, await_problem, key, plugin, prints, shop};
use crate::harness::process::{Node, START_LIMIT};

const IMPORT: &str = "migrations import-kong";

#[test]
fn a_second_import_merges_and_names_conflicts() {
    let (database, node) = shop("public");
    prints(&node, IMPORT, 0, &[]);
    let mut node = node.into_ready();
    database.sql(&format!(
        "DELETE FROM keyauth_credentials WHERE key = 'k2'; {} UPDATE services SET retries = 7",
        key("k3")
    ));
    await_problem(&mut node, "kong_changed", true);
    prints(&node, "check", 0, &["have changes that are not imported"]);

    node.admin_ok("DELETE", "/consumers/ann/key-auth/k1", &Value::Null);
    node.admin_ok("POST", "/consumers/ann/key-auth", &json!({"key": "new"}));
    node.admin_ok("PATCH", "/services/shop", &json!({"port": 2}));
    let changes = ["Changes: 3", "retries: 5 -> 7", "created keyauth_credentials/", "deleted keyauth_credentials/"];
    assert!(!prints(&node, &format!("{IMPORT} --dry-run"), 0, &changes).contains("k3"));
    prints(&node, IMPORT, 0, &changes);
    await_keys(&mut node, &["k3", "new"]);
    let service = node.read("/services/shop");
    assert_eq!([&service["port"], &service["retries"]], [2, 7]);
    await_problem(&mut node, "kong_changed", false);

    database.sql("UPDATE services SET port = 3; DELETE FROM keyauth_credentials WHERE key = 'k3'");
    prints(&node, &format!("{IMPORT} -q"), 1, &[&format!("services 'shop' ({ID}): both have changed port")]);
    await_keys(&mut node, &["new"]);
    prints(&node, "check", 0, &["have changes that are not imported"]);
    prints(&node, &format!("{IMPORT} --keep-ours"), 0, &["Changes: 0"]);
    assert!(!prints(&node, "check", 0, &[]).contains("Kong"));

    let undone = ["--replace undoes: 2", "only in tidegate, and is deleted", "it was revoked in tidegate"];
    prints(&node, &format!("{IMPORT} --replace --dry-run"), 0, &undone);
    prints(&node, &format!("{IMPORT} --replace -q"), 0, &undone);
    await_keys(&mut node, &[]);
}

#[test]
fn the_stored_bases_have_their_first_format_and_nothing_of_an_erased_customer() {
    let (database, node) = shop("public");
    prints(&node, IMPORT, 0, &[]);
    let query = format!("SELECT kind, digests FROM tidegate.kong_bases WHERE customer = '{ID}' ORDER BY 1, 2");
    assert_eq!(database.sql(&query), include_str!("../../../releases/kong-bases-1.txt").trim());

    let node = node.into_ready();
    node.admin_ok("DELETE", "/consumers/ann", &Value::Null);
    prints(&node, "erase ann --yes", 0, &[]);
    let digests = format!("SELECT count(digests) FROM tidegate.kong_bases WHERE customer = '{ID}'");
    assert_eq!(database.sql(&digests), "0");
    database.sql(&format!("UPDATE consumers SET custom_id = 'a'; {}", key("k3")));
    prints(&node, &format!("{IMPORT} --replace"), 0, &["Changes: 0"]);
    assert_eq!(database.sql(&digests), "0");
}

#[test]
fn running_counts_are_imported_and_never_twice() {
    let (database, node) = shop("public");
    node.clock.reserve(Duration::from_secs(600), Duration::from_secs(86_400));
    let month = format!("date_trunc('month', to_timestamp({}), 'UTC')", node.clock.now().as_secs());
    let scope = format!("'{}', '{ID}'", uuid::Uuid::nil());
    let units = json!({"limits": {"a_b": {"month": 50}}, "limit_by": "ip", "policy": "cluster"});
    database.sql(&format!(
        "{} {} INSERT INTO ratelimiting_metrics VALUES ('{ID}', 'month', {month}, {scope}, 90),
             ('{ID}', 'month', {month} - interval '1 month', {scope}, 99);
         INSERT INTO response_ratelimiting_metrics VALUES ('127.0.0.1', 'a_b_month', {month}, {scope}, 20)",
        plugin("rate-limiting", &json!({"month": 100, "policy": "cluster"})),
        plugin("response-ratelimiting", &units),
    ));
    let remaining = |node: &Node| {
        let response = node.get(node.proxy, "/?apikey=k1").unwrap();
        let header = |name| response.header(&format!("x-ratelimit-remaining-{name}")).unwrap_or("-").to_owned();
        format!("{} {} {}", response.status, header("month"), header("a_b-month"))
    };

    // This start leaves a key of the subject hash on the disk.
    prints(&node, "start", 1, &["has the tables of Kong"]);
    prints(&node, IMPORT, 0, &["Counters with new requests in Kong: 2"]);
    assert!(!prints(&node, IMPORT, 0, &[]).contains("Counters"));
    let mut node = node.into_ready();
    assert_eq!(remaining(&node), "200 9 30");

    database.sql("UPDATE ratelimiting_metrics SET value = value + 8");
    prints(&node, &format!("{IMPORT} --dry-run"), 0, &["Counters with new requests in Kong: 1"]);
    prints(&node, IMPORT, 0, &["Counters with new requests in Kong: 1"]);
    prints(&node, &format!("{IMPORT} --replace"), 0, &[]);
    node.wait_for("the node lacks the new count", START_LIMIT, |node| {
        node.read("/consumers/ann/usage").to_string().contains("\"used\":99")
    });
    assert_eq!(remaining(&node), "200 0 30");
    assert_eq!(remaining(&node), "429 0 -");

    // A deployment imports counts without a merge, also those of a consumer's own plugin.
    database.sql(&format!("UPDATE plugins SET consumer_id = '{ID}' WHERE name = 'rate-limiting'"));
    prints(&node, "migrations deploy", 0, &["Changes: 1"]);
    let books = "SELECT max(count) || '/' || (SELECT number FROM tidegate.kong_import) FROM tidegate.kong_counts";
    assert_eq!(database.sql(books), "98/5");
    database.sql("UPDATE ratelimiting_metrics SET value = value + 5");
    for _ in 0..2 {
        assert_eq!(prints(&node, "migrations deploy", 0, &[]), "Database already bootstrapped\n");
        assert_eq!(database.sql(books), "103/6");
    }
}
