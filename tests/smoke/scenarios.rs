//! The conversations that were recorded on Kong.

use crate::scenario::all::{Protocol, play_all};

#[test]
fn scenarios_pass_on_the_embedded_store() {
    play_all("embedded", &|| vec![("database".to_owned(), "embedded".to_owned())], Protocol::Http1);
}
