//! The kinds of state that a node has. `docs/reference/node.md` has the same table for operators.

use serde_json::{Value, json};

use crate::commands::command::check;
use crate::rollouts;
use crate::state::kinds::Fate::{Fetched, Kept, Lost};
use crate::state::site::{LIMIT, Site};

/// What becomes of a kind of state in an event.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fate {
    /// It applies from the first request on.
    Kept,
    /// It arrives from the peer, at the latest soon after the proxy has opened.
    Fetched,
    /// By design.
    Lost,
}

pub struct StateKind {
    pub name: &'static str,
    /// Makes the state of a client on the first node.
    pub make: fn(&Site, &str),
    /// May change the state, unless a fate is `Fetched`.
    pub is_there: fn(&Site, &str) -> bool,
    /// The file or folder, if the node saves the state in the background. A crash loses the last seconds of such state.
    pub saved_in: Option<&'static str>,
    pub after_reload: Fate,
    /// On a node without peers.
    pub after_crash: Fate,
    /// After a regular stop, with a peer.
    pub with_new_disk: Fate,
}

/// The fates are those after a reload, after a crash, and with a new disk.
pub const KINDS: &[StateKind] = &[
    kind("entities", [Kept, Kept, Kept], add_key, |site, client| {
        status(site, "/keyed", &format!("{client}-new")) == 200
    }),
    kind("blocks", [Kept, Kept, Kept], block, |site, client| {
        status(site, "/keyed", &format!("{client}-blocked")) == 403
    }),
    kind("ACME challenges", [Kept, Kept, Kept], add_challenge, has_challenge),
    kind(
        "shared counts of a minute",
        [Kept, Lost, Kept],
        |s, c| use_up(s, "/minute", c),
        |s, c| refuses(s, "/minute", c),
    ),
    kind(
        "shared counts of a custom window",
        [Kept, Lost, Kept],
        |s, c| use_up(s, "/fixed", c),
        |s, c| refuses(s, "/fixed", c),
    ),
    kind(
        "shared counts of a sliding window",
        [Kept, Lost, Kept],
        |s, c| use_up(s, "/sliding", c),
        |s, c| refuses(s, "/sliding", c),
    ),
    kind(
        "local counts of a minute",
        [Kept, Lost, Lost],
        |s, c| use_up(s, "/local-minute", c),
        |s, c| refuses(s, "/local-minute", c),
    ),
    kind("shared counts of a year", [Kept, Kept, Kept], |s, c| use_up(s, "/year", c), |s, c| refuses(s, "/year", c))
        .saved_in("counts"),
    // With PostgreSQL, a new disk gets them from the database.
    kind(
        "local counts of a year",
        [Kept, Kept, Lost],
        |s, c| use_up(s, "/local-year", c),
        |s, c| refuses(s, "/local-year", c),
    )
    .saved_in("counts"),
    kind("spent permits", [Kept, Kept, Kept], |s, c| use_up(s, "/strict", c), |s, c| refuses(s, "/strict", c)),
    kind("unspent permits", [Kept, Kept, Fetched], |s, c| pass(s, "/plenty", c), |s, c| !refuses(s, "/plenty", c)),
    kind("credits", [Kept, Kept, Kept], give_credit, |site, client| site.usage(0, client, "credited")["credit"] == 3),
    kind("usage records", [Kept, Kept, Fetched], |s, c| pass(s, "/metered", c), has_usage).saved_in("usage"),
    kind(
        "sessions",
        [Kept, Kept, Kept],
        |s, c| log_in(s, "/login-kong", c),
        |s, c| visit(s, "GET /login-kong", c) == 200,
    ),
    kind("logouts", [Kept, Kept, Kept], log_out, |site, client| visit(site, "GET /login-cookie", client) == 401),
    kind("last uses of keys", [Kept, Kept, Fetched], |s, c| pass(s, "/keyed", &format!("{c}-spare")), has_last_use)
        .saved_in("key-uses"),
    kind("marks of health", [Kept, Kept, Fetched], mark, |s, c| is_out(s, "marked", c)).saved_in("target-health.json"),
    kind("results of health checks", [Kept, Lost, Lost], fail, |s, c| is_out(s, "checked", c)),
    kind(
        "cached responses",
        [Lost, Lost, Lost],
        |s, c| store(s, &format!("/cached/{c}")),
        |s, c| is_hit(s, &format!("/cached/{c}")),
    ),
    kind("purges", [Kept, Kept, Kept], purge, |site, client| !is_hit(site, &format!("/cached/purged-{client}"))),
    kind("shared concurrency slots", [Kept, Lost, Lost], |s, c| occupy(s, "/slots", c), |s, c| refuses(s, "/slots", c)),
    kind(
        "local concurrency slots",
        [Kept, Lost, Lost],
        |s, c| occupy(s, "/local-slots", c),
        |s, c| refuses(s, "/local-slots", c),
    ),
    kind("units whose price is open", [Kept, Lost, Lost], hold_units, holds_units),
    // The guard aborts a rollout whose node has crashed, because its changes may be the cause.
    kind("running rollouts", [Kept, Lost, Fetched], roll_out, |s, c| {
        s.get(0, "/rolled", c).header("x-rollout") == Some(c)
    }),
    kind("the temporary log level", [Kept, Lost, Lost], set_log_level, |site, _| has_log_level(site)),
    kind(
        "the drain mark",
        [Kept, Lost, Lost],
        |site, _| check(site.node(), "drain", 0, "", ""),
        |site, _| is_drained(site),
    ),
];

const ON_ALL_NODES: &str = "wait=all&timeout_ms=9000";

const fn kind(
    name: &'static str,
    [after_reload, after_crash, with_new_disk]: [Fate; 3],
    make: fn(&Site, &str),
    is_there: fn(&Site, &str) -> bool,
) -> StateKind {
    StateKind { name, make, is_there, saved_in: None, after_reload, after_crash, with_new_disk }
}

impl StateKind {
    const fn saved_in(self, name: &'static str) -> Self {
        Self { saved_in: Some(name), ..self }
    }
}

fn write(site: &Site, path: &str, body: Value) {
    site.node().admin_ok("POST", &format!("{path}?{ON_ALL_NODES}"), &body);
}

fn status(site: &Site, path: &str, client: &str) -> u16 {
    site.get(0, path, client).status
}

fn pass(site: &Site, path: &str, client: &str) {
    assert_eq!(status(site, path, client), 200, "{path}");
}

fn use_up(site: &Site, path: &str, client: &str) {
    for _ in 0..LIMIT {
        pass(site, path, client);
    }
}

fn refuses(site: &Site, path: &str, client: &str) -> bool {
    let status = status(site, path, client);
    assert!([200, 429].contains(&status), "{path}: {status}");
    status == 429
}

fn add_key(site: &Site, client: &str) {
    write(site, &format!("/consumers/{client}/key-auth"), json!({"key": format!("{client}-new")}));
}

fn block(site: &Site, client: &str) {
    write(site, "/blocks", json!({"consumer": {"username": format!("{client}-blocked")}}));
}

fn add_challenge(site: &Site, client: &str) {
    write(site, "/acme_storage", json!({"key": format!("{client}#http-01"), "value": client}));
}

fn has_challenge(site: &Site, client: &str) -> bool {
    site.get(0, &format!("/.well-known/acme-challenge/{client}"), client).text() == client
}

fn give_credit(site: &Site, client: &str) {
    write(site, &format!("/consumers/{client}/usage/credit"), json!({"route": "credited", "amount": 3}));
}

fn has_usage(site: &Site, client: &str) -> bool {
    site.read(&format!("/usage/report?from=0&route=metered&consumer={client}"))["data"][0]["requests"] == 1
}

fn log_in(site: &Site, path: &str, client: &str) {
    let response = site.get(0, path, client);
    let cookie = response.header("set-cookie").unwrap().split(';').next().unwrap();
    site.cookies.borrow_mut().insert(format!("{path} {client}"), cookie.to_owned());
}

/// Sends a request with the cookie that the client has got on this route, and returns the status.
fn visit(site: &Site, line: &str, client: &str) -> u16 {
    let path = line.split([' ', '?']).nth(1).unwrap();
    site.send(0, line, ("Cookie", &site.cookies.borrow()[&format!("{path} {client}")])).status
}

fn log_out(site: &Site, client: &str) {
    log_in(site, "/login-cookie", client);
    assert_eq!(visit(site, "POST /login-cookie?session_logout", client), 200);
}

fn has_last_use(site: &Site, client: &str) -> bool {
    site.read(&format!("/key-auths/{client}-spare"))["last_used_at"].is_number()
}

pub fn mark(site: &Site, client: &str) {
    let path = format!("/upstreams/marked-{client}/targets/{}/unhealthy", site.service.address);
    site.node().admin_ok("PUT", &path, &Value::Null);
}

fn fail(site: &Site, client: &str) {
    assert_eq!(status(site, &format!("/checked-{client}?fail"), client), 500);
    assert!(is_out(site, "checked", client));
}

/// Whether the only target of an upstream gets no requests.
fn is_out(site: &Site, upstream: &str, client: &str) -> bool {
    status(site, &format!("/{upstream}-{client}"), client) == 503
}

fn is_hit(site: &Site, path: &str) -> bool {
    site.get(0, path, "anybody").header("x-cache-status") == Some("Hit")
}

fn store(site: &Site, path: &str) {
    assert_eq!([(); 2].map(|()| is_hit(site, path)), [false, true]);
}

fn purge(site: &Site, client: &str) {
    let path = format!("/cached/purged-{client}");
    store(site, &path);
    let key = site.get(0, &path, "anybody").header("x-cache-key").unwrap().to_owned();
    site.node().admin_ok("DELETE", &format!("/proxy-cache/{key}"), &Value::Null);
}

fn occupy(site: &Site, path: &str, client: &str) {
    site.running.borrow_mut().push(site.begin(&format!("GET {path}"), client));
}

/// Holds the whole quota.
fn hold_units(site: &Site, client: &str) {
    occupy(site, "/units", client);
    occupy(site, "/units", client);
}

/// A request whose client leaves is charged, so a refusal alone does not show that units are held.
fn holds_units(site: &Site, client: &str) -> bool {
    site.usage(0, client, "units")["used"] == 0 && refuses(site, "/units", client)
}

fn roll_out(site: &Site, client: &str) {
    for running in site.read("/rollouts")["data"].as_array().unwrap().iter().filter(|it| it["state"] == "running") {
        write(site, &format!("/rollouts/{}/abort", running["name"].as_str().unwrap()), Value::Null);
    }
    let marking =
        json!({"name": "response-transformer", "config": {"add": {"headers": [format!("X-Rollout:{client}")]}}});
    rollouts::fill(site.node(), client, &[("POST /routes/rolled/plugins", marking)]);
    rollouts::start(site.node(), client, json!([{"seconds": 600}]));
}

fn set_log_level(site: &Site, _: &str) {
    site.node().admin_ok("PUT", "/debug/node/log-level/info?timeout=600", &Value::Null);
}

fn has_log_level(site: &Site) -> bool {
    site.read("/debug/node/log-level")["message"] == "log level: info"
}

fn is_drained(site: &Site) -> bool {
    site.node().get(site.node().status, "/status/ready").unwrap().status == 503
}
