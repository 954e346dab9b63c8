//! The commands in README.md and docs/ must work, and so must those of the last release. No example may lose a
//! protection, unless its page shows that.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::os::unix::fs::symlink;
use std::process::Command;

use regex::Regex;
use serde_json::Value;
use tempfile::TempDir;

use crate::commands::demo::Demo;
use crate::harness::backend::Backend;
use crate::harness::clock::MINUTE;
use crate::harness::manual::{blocks, commands, expected_statuses, is_status, pages, read};
use crate::harness::postgres::Server;
use crate::harness::process::{Node, free_address, program, settings_of};

/// Commands that are not executed, by their beginning, with the reason.
const NOT_EXECUTED: &[(&str, &str)] = &[
    ("cargo ", "Cargo has built the program, and other tests start it"),
    ("./target/release/tidegate start", "the same program as a release build"),
    ("rustup ", "changes the toolchain"),
    ("packaging/guided/build.sh", "takes two optimized builds; the suite `install` tests its training"),
    ("./target/guided/tidegate start", "the same program as a guided build"),
    ("docker ", "needs Docker"),
    ("AWS_LC_SYS_NO_JITTER_ENTROPY=1 ", "`tests/packages/install.sh` tests it"),
    ("for crate in ", "`tests/packages/install.sh` tests it"),
    ("packaging/deb/build.sh ", "`tests/packages/install.sh` tests it"),
    ("sudo ", "changes the system"),
    ("deck ", "needs decK; `tests/node/admin/tokens` runs its engine"),
    ("openapi-python-client ", "needs that generator of clients"),
    ("helm ", "needs Kubernetes"),
    ("kubectl ", "needs Kubernetes"),
    ("fly ", "needs an account at Fly.io"),
    ("TOKEN=$(openssl ", "needs OpenSSL, which is not installed everywhere"),
    ("openssl ", "needs OpenSSL, which is not installed everywhere"),
    ("tidegate migrations import-kong", "needs the database of a Kong; `import_kong` tests it"),
    ("tidegate cluster remove ", "needs a dead node; `cluster_problems.rs` tests it"),
    ("TIDEGATE_PROXY_LISTEN=", "starts a second node with fixed ports"),
];

/// Pages whose commands are not executed. Those of `acme.md` would order certificates from a real authority, and those of
/// `mtls.md` need the files of OpenSSL. `tests/node/plugins` tests both.
const PAGES_NOT_EXECUTED: &[&str] = &["acme.md", "mtls.md"];

/// The suite `recipes` runs the pages in these folders, and also checks their output.
const FOLDERS_OF_RECIPES: &[&str] = &["docs/recipes/", "docs/concepts/"];

/// Parts of commands, and their replacements.
const REPLACEMENTS: &[(&str, &str)] = &[
    // Both commands write a file in Kong's declarative format.
    ("kong config db_export", "tidegate config init"),
    // Health checks connect to the private addresses of the examples.
    ("=10.", "=127."),
    ("/10.", "/127."),
];

/// Ports of the demo on a machine where all of them are free: proxy and Admin API of each region.
const DEMO_PORTS: [u16; 6] = [8000, 8001, 8010, 8011, 8020, 8021];

/// The folder with the program, in the working directory of the commands.
const PROGRAMS: &str = "bin";
/// The beginning of the line in which curl states its status.
const STATUS_MARK: &str = "curl-status=";
/// The beginning of the line in which curl repeats the header `Warning`.
const WARNING_MARK: &str = "curl-warning=";
/// The beginning of a warning about a lost protection.
const LOSS: &str = r"requests (of|to) .*? lose (part of )?the protection of [a-z0-9-]+";

/// The node on which the commands of one page are executed, in order.
struct PageRun {
    node: Node,
    backend: Backend,
    /// Started by the first command that uses its ports.
    demo: Option<Demo>,
    /// Working directory of the commands.
    folder: TempDir,
    /// What the commands have printed.
    output: String,
}

impl PageRun {
    fn start(page: &str, program: OsString) -> Self {
        let mut settings = match file_name(page) {
            "backup.md" | "postgres.md" | "upgrade.md" | "from-kong.md" | "operations.md" => {
                settings_of(&Server::shared().create_empty_database())
            }
            "cluster.md" => vec![
                ("cluster_secret".to_owned(), "secret of the documentation".to_owned()),
                ("cluster_listen".to_owned(), free_address().to_string()),
            ],
            _ => Vec::new(),
        };
        // No server answers, so the host names of the examples lead nowhere.
        settings.push(("dns_resolver".to_owned(), free_address().to_string()));
        let folder = tempfile::tempdir().unwrap();
        // Makes curl fail on status 400 and above.
        let report = format!("%{{stderr}}\\n{STATUS_MARK}%{{http_code}}\\n{WARNING_MARK}%header{{warning}}\\n");
        let options = format!("fail-with-body\nwrite-out = \"{report}\"\n");
        std::fs::write(folder.path().join(".curlrc"), options).unwrap();
        std::fs::create_dir(folder.path().join(PROGRAMS)).unwrap();
        symlink(std::path::absolute(&program).unwrap(), folder.path().join(PROGRAMS).join("tidegate")).unwrap();

        let mut node = Node::new(settings);
        node.program = Some(program);
        assert!(node.command("migrations bootstrap").output().unwrap().status.success());
        Self { node: node.into_ready(), backend: Backend::responding_ok(), demo: None, folder, output: String::new() }
    }

    /// Executes a command. It must succeed, unless its comment contains HTTP statuses: these must then occur in the
    /// output, in the same order. Returns the exit status, and the HTTP statuses that curl got.
    fn execute(&mut self, command: &str) -> Vec<String> {
        if command == "tidegate start" {
            self.node.kill();
            self.node.start_ready();
            return Vec::new();
        }
        if let Some((name, value)) = command.strip_prefix("export TIDEGATE_").and_then(|rest| rest.split_once('=')) {
            let value = value.trim_matches('"').replace("$PWD", &self.folder.path().to_string_lossy());
            self.node.change_setting(name, &value);
            return Vec::new();
        }
        let expected = expected_statuses(command);
        let localized = self.localized(command);
        if expected.contains(&"429") {
            self.node.clock.reserve(MINUTE / 2, MINUTE);
        }
        let output = self.shell(&localized).output().unwrap();
        let text = [output.stdout, output.stderr].concat();
        let text = String::from_utf8_lossy(&text);
        self.output += &text;
        let lines = text.lines().filter(|line| !line.starts_with(WARNING_MARK));
        let mut statuses = lines.flat_map(str::split_whitespace).filter(is_status);
        let all_occur = expected.iter().all(|expected| statuses.any(|status| status == *expected));
        let succeeded = output.status.success() || !expected.is_empty();
        assert!(succeeded && all_occur, "{command}: {}\n{text}", output.status);

        let of_curl = text.lines().filter(|line| line.starts_with(STATUS_MARK)).map(str::to_owned);
        of_curl.chain([output.status.to_string()]).collect()
    }

    /// Returns the warnings about lost protections that the commands have caused, and that a page does not show.
    fn hidden_losses(&self, page: &str) -> Vec<String> {
        let page = Vec::from_iter(page.split_whitespace()).join(" ");
        let loss = Regex::new(LOSS).unwrap();
        let is_hidden = |line: &&str| loss.find_iter(line).any(|found| !page.contains(found.as_str()));
        self.output.lines().filter(is_hidden).map(str::to_owned).collect()
    }

    /// Replaces documented addresses by those of this test.
    fn localized(&mut self, command: &str) -> String {
        let node = [(8000, self.node.proxy), (8001, self.node.admin), (8007, self.node.status)];
        let servers = ["http://httpbin.org", "https://id.example.com"];
        let mut command =
            servers.iter().fold(command.to_owned(), |command, url| command.replace(url, &self.backend.url()));
        if command.contains("127.0.0.1:80") {
            let ports = self.demo.get_or_insert_with(|| Demo::started(self.node.clock.clone())).ports();
            // The highest port first, because the actual port of one region may be the documented port of the next.
            for (documented, actual) in DEMO_PORTS.iter().zip(ports).rev() {
                command = command.replace(&format!("127.0.0.1:{documented}"), &format!("127.0.0.1:{actual}"));
            }
        }
        for (port, address) in node {
            command = command.replace(&format!("localhost:{port}"), &address.to_string());
        }
        REPLACEMENTS.iter().fold(command, |command, (from, to)| command.replace(from, to))
    }

    /// Returns a shell with the settings of the node, and with the program `tidegate` in its search path.
    fn shell(&self, command: &str) -> Command {
        let programs = self.folder.path().join(PROGRAMS).display().to_string();
        let node = self.node.command("");
        let variables = node.get_envs().filter_map(|(name, value)| Some((name, value?)));
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("PATH={programs}:$PATH\n{command}")]).env_clear().envs(variables);
        shell.env("CURL_HOME", self.folder.path()).current_dir(self.folder.path());
        shell
    }
}

/// Runs `tidegate routes --json`, and returns the holes whose example request a page does not show.
fn hidden_holes(mut routes: Command, page: &str) -> Vec<String> {
    let output = routes.output().unwrap();
    let Ok(table) = serde_json::from_slice::<Value>(&output.stdout) else {
        return vec![format!("the routes are not listed: {output:?}")];
    };
    let holes = table["data"].as_array().unwrap().iter().flat_map(|route| route["exposes"].as_array().unwrap());
    holes.filter(|hole| !page.contains(hole["example"].as_str().unwrap())).map(Value::to_string).collect()
}

/// Pages have moved between releases.
fn file_name(page: &str) -> &str {
    page.rsplit('/').next().unwrap()
}

fn is_executed_here(page: &str) -> bool {
    let has_other_test = FOLDERS_OF_RECIPES.iter().any(|folder| page.starts_with(folder));
    page.ends_with(".md") && !has_other_test && !PAGES_NOT_EXECUTED.contains(&file_name(page))
}

/// `PAGE` selects the pages whose path contains its value.
#[test]
fn documented_commands_work() {
    let selected = std::env::var("PAGE").unwrap_or_default();
    let mut unused: BTreeSet<&str> = NOT_EXECUTED.iter().map(|(beginning, _)| *beginning).collect();
    let mut open_doors = Vec::new();
    for page in pages().into_iter().filter(|page| is_executed_here(page) && page.contains(&selected)) {
        let text = read(&page);
        let commands = commands(&page);
        // Later commands may stop the node.
        let last_call = commands.iter().rposition(|it| it.starts_with("curl") && it.contains("localhost:8001"));
        let mut run = None;
        let mut found = Vec::new();
        for (at, command) in commands.iter().enumerate() {
            match NOT_EXECUTED.iter().find(|(beginning, _)| command.starts_with(beginning)) {
                Some((beginning, _)) => {
                    unused.remove(beginning);
                }
                None => {
                    println!("{page}: {command}");
                    let run = run.get_or_insert_with(|| PageRun::start(&page, program()));
                    run.execute(command);
                    if last_call == Some(at) {
                        found = hidden_holes(run.shell("tidegate routes --json"), &text);
                    }
                }
            }
        }
        found.extend(run.iter().flat_map(|run| run.hidden_losses(&text)));
        open_doors.extend(found.iter().map(|finding| format!("{page}: {finding}")));
    }
    assert!(open_doors.is_empty(), "{}", open_doors.join("\n"));
    assert!(unused.is_empty() || !selected.is_empty(), "no page contains these commands any more: {unused:?}");
}

#[test]
fn documented_files_have_no_holes() {
    let node = Node::new([("database", "off")]);
    let mut holes = Vec::new();
    for page in pages().into_iter().filter(|page| is_executed_here(page)) {
        let text = read(&page);
        for file in blocks(&text, "yaml").filter(|block| block.contains("_format_version") && block.contains("routes:"))
        {
            std::fs::write(node.prefix().join("example.yml"), file).unwrap();
            let mut routes = node.command("routes --json");
            routes.arg(node.prefix().join("example.yml"));
            holes.extend(hidden_holes(routes, &text).iter().map(|hole| format!("{page}: {hole}")));
        }
    }
    assert!(holes.is_empty(), "{}", holes.join("\n"));
}

mod upgrade {
    use super::*;
    use crate::harness::manual::{commands_in, root};
    use crate::harness::process::released_program;

    /// Commands of earlier manuals that are not executed, besides `NOT_EXECUTED`.
    const TEST_SCRIPT: &str = "./tests/run.sh";

    fn git(arguments: &[&str]) -> String {
        let output = Command::new("git").args(arguments).current_dir(root()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// `RELEASED_COMMIT` selects an earlier release, whose program `RELEASED_PROGRAM` must then be.
    #[test]
    #[ignore = "suite upgrade: needs the program of the last release"]
    fn the_examples_of_the_last_release_get_the_same_statuses() {
        let commit =
            std::env::var("RELEASED_COMMIT").unwrap_or_else(|_| read("tests/releases/latest").trim().to_owned());
        let help = Command::new(released_program()).args(["check", "--help"]).output().unwrap();
        let has_offline = String::from_utf8_lossy(&help.stdout).contains("--offline");
        let is_executed = |command: &String| {
            let mut beginnings = NOT_EXECUTED.iter().map(|(beginning, _)| *beginning).chain([TEST_SCRIPT]);
            !beginnings.any(|beginning| command.starts_with(beginning))
        };

        let mut compared = 0;
        let files = git(&["ls-tree", "-r", "--name-only", &commit, "docs", "README.md"]);
        for page in files.lines().filter(|page| is_executed_here(page)) {
            let mut commands = commands_in(page, &git(&["show", &format!("{commit}:{page}")]));
            commands.retain(is_executed);
            if !has_offline {
                // The check of a page's settings then connects, and must reach the page's own database.
                let offline = "env -u TIDEGATE_PG_HOST tidegate check --offline";
                commands.iter_mut().for_each(|command| *command = command.replace(offline, "tidegate check"));
            }
            let [old, new] = [released_program(), program()].map(|program| {
                let mut run = None;
                let execute =
                    |command| run.get_or_insert_with(|| PageRun::start(page, program.clone())).execute(command);
                commands.iter().map(String::as_str).map(execute).collect::<Vec<_>>()
            });
            for ((command, old), new) in commands.iter().zip(old).zip(new) {
                assert_eq!(new, old, "{page}: {command}");
                compared += 1;
            }
        }
        println!("{compared} commands of {commit} have the same statuses");
        assert!(compared > 100, "the manual of {commit} was not found");
    }
}
