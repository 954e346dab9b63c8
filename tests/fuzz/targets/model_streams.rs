//! The streams, whole answers and errors of language models, through `ai-proxy`.

#![no_main]

#[path = "../../../crates/ai/src/tests/answer_laws.rs"]
mod laws;

use tidegate_ai::ai_proxy;
use tidegate_fuzz::{files, select, tagged};

use crate::laws::CASES;

libfuzzer_sys::fuzz_target!(init: tidegate_fuzz::write_corpus(first_inputs), |input: &[u8]| check(input));

fn check(input: &[u8]) {
    let (case, body) = select(&CASES, input);
    case.check(body);
}

fn first_inputs() -> Vec<Vec<u8>> {
    let recorded = files("crates/ai/src/tests/recorded");
    let mut inputs = Vec::new();
    for (tag, case) in CASES.iter().enumerate() {
        inputs.push(tagged(tag, &case.input(&case.events)));
        if case.content_type == "text/event-stream" {
            inputs.extend(recorded.iter().map(|stream| tagged(tag, stream)));
        }
    }
    inputs
}
