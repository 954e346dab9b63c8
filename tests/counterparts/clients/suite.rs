//! The tests of go-kong, the client library of decK and of the Kubernetes ingress controller, against running nodes.

use std::collections::BTreeMap;
use std::process::Command;

use crate::counterparts::clients::program::built;
use crate::counterparts::clients::store_all;
use crate::harness::process::Node;

/// Tests that fail with every gateway, Kong included, and the reason.
const EXPECTED_FAILURES: &[(&str, &str)] =
    &[("TestBaseRootURL/default", "expects the default address, but KONG_ADMIN_URL names another one")];

/// A run of all tests, with the expected numbers of passed and skipped ones. They show whether the client recognizes
/// the gateway: it skips tests if `GET /` reports another version, edition, database or router flavor. Most of the
/// skipped tests are for Kong's Enterprise edition.
struct Run {
    database: &'static str,
    router_flavor: &'static str,
    passed: usize,
    skipped: usize,
}

const RUNS: &[Run] = &[
    Run { database: "embedded", router_flavor: "traditional_compatible", passed: 268, skipped: 93 },
    Run { database: "embedded", router_flavor: "expressions", passed: 258, skipped: 101 },
    Run { database: "off", router_flavor: "traditional_compatible", passed: 168, skipped: 183 },
];

#[test]
fn the_tests_of_go_kong_pass() {
    let program = built("go-kong");
    // The tests read files beside their source code.
    let folder = std::fs::read_to_string(program.with_extension("source")).unwrap();
    for run in RUNS {
        let mut settings = store_all(run.database);
        settings.push(("router_flavor".into(), run.router_flavor.into()));
        if run.database == "off" {
            // A node without any entity is not ready.
            let config = "{_format_version: '3.0', consumers: [{username: first}]}";
            settings.push(("declarative_config_string".into(), config.into()));
        }
        let node = Node::started(settings);
        let mut tests = Command::new(&program);
        tests.arg("-test.v").current_dir(folder.trim()).env("KONG_ADMIN_URL", format!("http://{}", node.admin));
        let output = String::from_utf8_lossy(&tests.output().unwrap().stdout).into_owned();
        let results = results(&output);
        let with = |result: &str| -> Vec<&str> {
            results.iter().filter(|(_, got)| **got == result).map(|(name, _)| *name).collect()
        };
        let expected: Vec<&str> = EXPECTED_FAILURES.iter().map(|(name, _)| *name).collect();
        assert_eq!(with("FAIL"), expected, "{}: {output}", run.database);
        let numbers = (with("PASS").len(), with("SKIP").len());
        assert_eq!(numbers, (run.passed, run.skipped), "{} {}", run.database, run.router_flavor);
    }
}

/// Returns the results of all tests without subtests.
fn results(output: &str) -> BTreeMap<&str, &str> {
    let all: BTreeMap<&str, &str> = output.lines().filter_map(name_and_result).collect();
    let is_leaf =
        |name: &str| !all.keys().any(|other| other.strip_prefix(name).is_some_and(|rest| rest.starts_with('/')));
    all.iter().filter(|(name, _)| is_leaf(name)).map(|(name, result)| (*name, *result)).collect()
}

/// Parses a line such as `--- PASS: TestName (0.01s)`.
fn name_and_result(line: &str) -> Option<(&str, &str)> {
    let (result, rest) = line.trim_start().strip_prefix("--- ")?.split_once(": ")?;
    Some((rest.split(' ').next()?, result))
}
