//! Runs the property tests of the libraries that parse.

use tidegate_core::testing::seeds;

use crate::libraries::tests::run;

/// `source` returns the check of one case, whose argument picks a random element of a list.
fn run_cases(source: &str) {
    for mut random in seeds(2) {
        let state = random.between(1, 1 << 30);
        run(&format!(
            "local check = (function(...) {source} end)(...)
            local state = {state}
            local function pick(list)
              state = state * 48271 % 2147483647
              return list[state % #list + 1]
            end
            for _ = 1, 400 do check(pick) end"
        ));
    }
}

#[test]
fn random_patterns_of_lpeg_match_as_their_definitions_say() {
    run_cases(include_str!("lpeg_laws.lua"));
}

#[test]
fn random_urls_keep_their_host_and_have_one_normal_form() {
    run_cases(include_str!("ada_laws.lua"));
}
