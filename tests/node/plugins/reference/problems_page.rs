//! Generates docs/reference/problems.md from the declarations of problems, and checks that the code uses these.

use std::fs;
use std::path::Path;

use regex::Regex;
use tidegate_base::problem_codes::PROBLEMS;

use crate::plugins::reference::{assert_current, code_list, in_repository, row, table_head};

const INTRODUCTION: &str = "\
# Problems

A node reports a problem when something needs your attention, such as a full disk or an unreachable database. Each problem has
a code that stays the same between releases, and a message that names the cause and the fix. In a
[cluster](../operate/cluster.md), every node also shows the problems of the others within a few seconds, and the message
begins with the nodes that report it. You can see problems in these places:

- `tidegate cluster status` prints the messages. With `--check`, the command exits with status 2 if there is a problem.
- `GET /cluster` of the Admin API lists them in the field `problems`, each with its `code`, `message` and `nodes`.
- `GET /cluster/check` then responds with 503, [for an uptime monitor](../recipes/uptime-monitor.md).
- The metric `tidegate_cluster_problem` has only the problems that the node itself reports.
- The log of that node shows when a problem begins, changes and ends. For a dead node, the log shows the lost connection instead.
- Before you start a node, `tidegate check` warns about `seeds_without_secret`, `no_seeds` and `cluster_listen_off`. If the
  node has a declarative file, the command also warns about `counts_alone`.

For disk problems, [Files](files.md) lists the code that belongs to each file, and explains what a node does while its disk
fails. To start from a symptom instead of a code, see [Troubleshooting](../operate/troubleshooting.md).

";

/// Returns the code of the Rust files below `path` that mention problems, without tests and the declarations.
fn code_with_problems(path: &Path) -> String {
    let name = path.file_name().unwrap().to_str().unwrap();
    if ["tests", "tests.rs", "problem_codes.rs"].contains(&name) {
        return String::new();
    }
    if path.is_dir() {
        return fs::read_dir(path).unwrap().map(|entry| code_with_problems(&entry.unwrap().path())).collect();
    }

    let text = if name.ends_with(".rs") { fs::read_to_string(path).unwrap() } else { String::new() };
    let code = text.split("\nmod tests {").next().unwrap();
    if code.contains("problem") { code.to_owned() } else { String::new() }
}

#[test]
fn the_page_of_problems_is_current() {
    let mut page = INTRODUCTION.to_owned();
    page += &table_head(&["code", "meaning", "fix"]);
    page.extend(PROBLEMS.iter().map(|problem| row(&[&code_list([problem.code]), problem.meaning, problem.way_out])));
    assert_current("docs/reference/problems.md", &page);
}

#[test]
fn the_code_reports_exactly_the_declared_problems() {
    let code = ["src", "crates"].map(|folder| code_with_problems(&in_repository(folder))).concat();
    let constants = Vec::from_iter(PROBLEMS.iter().map(|problem| problem.code.to_uppercase()));
    for constant in &constants {
        assert!(code.contains(constant), "nothing uses problem_codes::{constant}");
    }

    let report = Regex::new(r#"(?-u)(?:problems|board)(?:\(\))?\s*\.(?:set|update)\(\s*("\w+"|[A-Z_]+)"#).unwrap();
    for found in report.captures_iter(&code) {
        assert!(constants.contains(&found[1].to_owned()), "use a constant of problem_codes: {}", &found[0]);
    }
}
