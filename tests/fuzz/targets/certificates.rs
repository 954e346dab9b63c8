//! Chains of certificates, and revocation lists.

#![no_main]

#[path = "../../../crates/core/src/listen/chain/laws.rs"]
mod chain_laws;
#[path = "../../../crates/auth/src/mtls_auth"]
#[allow(dead_code, reason = "the plugin uses the rest")]
mod mtls_auth {
    pub mod list_laws;
    mod lists;
    mod source;
}

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use serde_json::Value;
use tidegate_base::random::Random;
use tidegate_core::listen;
use tidegate_fuzz::{file, select, tagged};

use crate::mtls_auth::list_laws;

const CHECKS: [fn(&[u8]) -> bool; 2] = [chain_laws::check, list_laws::check];
const CHAIN: usize = 0;
const LIST: usize = 1;

libfuzzer_sys::fuzz_target!(init: tidegate_fuzz::write_corpus(first_inputs), |input: &[u8]| check(input));

fn check(input: &[u8]) {
    let (check, bytes) = select(&CHECKS, input);
    check(bytes);
}

fn first_inputs() -> Vec<Vec<u8>> {
    let chain = |pems: [Vec<u8>; 2]| {
        tagged(CHAIN, &pems.map(|pem| CertificateDer::from_pem_slice(&pem).unwrap().to_vec()).concat())
    };
    let mut inputs = vec![tagged(CHAIN, &chain_laws::CHAIN.concat())];
    for leaf in ["client", "server", "wild"] {
        inputs.push(chain([leaf, "ca"].map(|name| file(&format!("tests/scenarios/pki/{name}.pem")))));
    }
    inputs.extend((0..10).map(|seed| tagged(LIST, &list_laws::sample(&mut Random(seed)))));

    let stored: Value = serde_json::from_slice(&file("tests/releases/revocation-lists-2.json")).unwrap();
    inputs.push(chain(["in_delta", "authority"].map(|name| stored["certificates"][name].as_str().unwrap().into())));
    for pem in stored["files"].as_object().unwrap().values().map(|pem| pem.as_str().unwrap().as_bytes()) {
        inputs.push(tagged(LIST, pem));
        inputs.push(tagged(LIST, &CertificateRevocationListDer::from_pem_slice(pem).unwrap()));
    }
    inputs
}
