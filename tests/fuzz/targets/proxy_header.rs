//! The header of the PROXY protocol, in both versions.

#![no_main]

#[path = "../../../crates/proxy/src/client"]
mod client {
    pub mod proxy_header;
    pub mod proxy_header_laws;
}

use tidegate_base::random::Random;

use crate::client::proxy_header_laws::{check, sample};

libfuzzer_sys::fuzz_target!(init: tidegate_fuzz::write_corpus(first_inputs), |input: &[u8]| check(input));

fn first_inputs() -> Vec<Vec<u8>> {
    (0..40).map(|seed| sample(&mut Random(seed)).1).chain([b"PROXY UNKNOWN\r\n".to_vec()]).collect()
}
