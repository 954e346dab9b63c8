//! Kong's scenarios over HTTP/2 and on PostgreSQL. `tests/smoke` plays them on the embedded store.

use crate::harness::postgres::Server;
use crate::harness::process::settings_of;
use crate::scenario::all::{Protocol, play_all};

#[test]
fn plugin_scenarios_pass_over_http2() {
    play_all("http2", &|| vec![("database".to_owned(), "embedded".to_owned())], Protocol::Http2);
}

#[test]
#[ignore = "suite endurance: plays all scenarios again, and moves the clock"]
fn scenarios_pass_on_postgres() {
    let server = Server::shared();
    play_all("postgres", &|| settings_of(&server.create_database()), Protocol::Http1);
}
