//! README.md, ARCHITECTURE.md and docs/: the commands must work, links must resolve, and settings and names must exist.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;
use tidegate::settings::table::PROPERTIES;

use crate::commands::demo::Demo;
use crate::harness::backend::Backend;
use crate::harness::clock::MINUTE;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, free_address, program, settings_of};

const INDEX: &str = "docs/README.md";

/// Pages that only link to their successor. They remain because a message of a release names them.
const FORMER_NAMES: &[&str] = &["docs/restore.md"];

/// Folders that builds, tools and nodes create in a checkout.
const GENERATED_FOLDERS: &[&str] = &["target", "node_modules", "tidegate-data"];

/// Commands that are not executed, by their beginning, with the reason.
const NOT_EXECUTED: &[(&str, &str)] = &[
    ("cargo ", "Cargo has built the program, and other tests start it"),
    ("./target/release/tidegate start", "the same program as a release build"),
    ("rustup ", "changes the toolchain"),
    ("packaging/guided/build.sh", "takes two optimized builds; `tests/run.sh --long` tests its training"),
    ("./target/guided/tidegate start", "the same program as a guided build"),
    ("./tests/run.sh", "runs this test"),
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
const PAGES_NOT_EXECUTED: &[&str] = &["docs/access/acme.md", "docs/access/mtls.md"];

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

/// The node on which the commands of one page are executed, in order.
struct PageRun {
    node: Node,
    backend: Backend,
    /// Started by the first command that uses its ports.
    demo: Option<Demo>,
    /// Working directory of the commands.
    folder: TempDir,
}

impl PageRun {
    fn start(page: &str) -> Self {
        let mut settings = match page {
            "docs/operate/backup.md"
            | "docs/operate/postgres.md"
            | "docs/operate/upgrade.md"
            | "docs/start/from-kong.md" => settings_of(&Server::shared().create_database()),
            "docs/operate/cluster.md" => vec![
                ("cluster_secret".to_owned(), "secret of the documentation".to_owned()),
                ("cluster_listen".to_owned(), free_address().to_string()),
            ],
            _ => Vec::new(),
        };
        // No server answers, so the host names of the examples lead nowhere.
        settings.push(("dns_resolver".to_owned(), free_address().to_string()));
        let folder = tempfile::tempdir().unwrap();
        // Makes curl fail on status 400 and above.
        std::fs::write(folder.path().join(".curlrc"), "fail-with-body\n").unwrap();
        Self { node: Node::started(settings), backend: Backend::responding_ok(), demo: None, folder }
    }

    /// Executes a command. It must succeed, unless its comment contains HTTP statuses: these must then occur in the
    /// output, in the same order.
    fn execute(&mut self, command: &str) {
        if command == "tidegate start" {
            self.node.kill();
            self.node.start();
            self.node.wait_ready(Duration::from_secs(60));
            return;
        }
        if let Some((name, value)) = command.strip_prefix("export TIDEGATE_").and_then(|rest| rest.split_once('=')) {
            let value = value.trim_matches('"').replace("$PWD", &self.folder.path().to_string_lossy());
            return self.node.change_setting(name, &value);
        }
        let comment = command.rsplit_once(" # ").map_or("", |(_, comment)| comment);
        let expected: Vec<&str> = comment.split([' ', ',']).filter(is_status).collect();
        let localized = self.localized(command);
        if expected.contains(&"429") {
            self.node.clock.reserve(MINUTE / 2, MINUTE);
        }
        let output = self.shell(&localized).output().unwrap();
        let text = [output.stdout, output.stderr].concat();
        let text = String::from_utf8_lossy(&text);
        let mut statuses = text.split_whitespace().filter(is_status);
        let all_occur = expected.iter().all(|expected| statuses.any(|status| status == *expected));
        let succeeded = output.status.success() || !expected.is_empty();
        assert!(succeeded && all_occur, "{command}: {}\n{text}", output.status);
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
        let program = program();
        let programs = Path::new(&program).parent().unwrap().display();
        let node = self.node.command("");
        let variables = node.get_envs().filter_map(|(name, value)| Some((name, value?)));
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("PATH={programs}:$PATH\n{command}")]).env_clear().envs(variables);
        shell.env("CURL_HOME", self.folder.path()).current_dir(self.folder.path());
        shell
    }
}

fn is_status(word: &&str) -> bool {
    word.len() == 3 && word.bytes().all(|byte| byte.is_ascii_digit())
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn read(page: &str) -> String {
    std::fs::read_to_string(root().join(page)).unwrap_or_else(|error| panic!("{page}: {error}"))
}

/// Returns the paths of all files in a folder and below it, from the root of the repository. Leaves out hidden and
/// generated folders.
fn files_in(folder: &str) -> Vec<String> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(root().join(folder)).unwrap().map(Result::unwrap) {
        let name = entry.file_name().to_string_lossy().into_owned();
        let path = Path::new(folder).join(&name).display().to_string();
        if !entry.file_type().unwrap().is_dir() {
            files.push(path);
        } else if !name.starts_with('.') && !GENERATED_FOLDERS.contains(&name.as_str()) {
            files.extend(files_in(&path));
        }
    }
    files.sort();
    files
}

fn repository_files() -> Vec<String> {
    files_in("")
}

/// Returns the paths of all pages for users, from the root of the repository.
fn pages() -> Vec<String> {
    let mut pages = files_in("docs");
    pages.retain(|path| path.ends_with(".md"));
    pages.push("README.md".to_owned());
    pages
}

/// Returns all commands in the code blocks of a page. A configuration file (`ini`) becomes a command that checks it,
/// and Lua code that begins with the name of its file one that writes it. Output (`text`), other code, YAML and parts of
/// fly.toml (`toml`, which `tests/fly` deploys) are left out.
fn commands(page: &str) -> Vec<String> {
    let text = read(page);
    let mut found = Vec::new();
    for block in text.split("```").skip(1).step_by(2) {
        let mut lines: Vec<&str> = block.lines().map(str::trim).collect();
        match lines.remove(0) {
            "sh" => found.extend(lines.join("\n").replace("\\\n", " ").lines().map(str::to_owned)),
            "console" => found.extend(lines.iter().filter_map(|line| line.strip_prefix("$ ")).map(str::to_owned)),
            // The variable of the page's own database would hide the hosts in the file.
            "ini" => found.push(format!(
                "env -u TIDEGATE_PG_HOST tidegate check --offline /dev/stdin <<'END'\n{}\nEND",
                lines.join("\n")
            )),
            "lua" if lines[0].ends_with(".lua") => {
                found.push(format!("cat >{} <<'END'\n{}\nEND", lines[0].trim_start_matches("-- "), lines.join("\n")));
            }
            "lua" | "python" | "sql" | "toml" | "text" | "yaml" => {}
            other => panic!("{page}: code block with the language {other:?}, which this test does not support"),
        }
    }
    found.retain(|command| !command.is_empty());
    found
}

#[test]
fn documented_commands_work() {
    let mut unused: BTreeSet<&str> = NOT_EXECUTED.iter().map(|(beginning, _)| *beginning).collect();
    for page in pages().into_iter().filter(|page| !PAGES_NOT_EXECUTED.contains(&page.as_str())) {
        let mut run = None;
        for command in commands(&page) {
            match NOT_EXECUTED.iter().find(|(beginning, _)| command.starts_with(beginning)) {
                Some((beginning, _)) => {
                    unused.remove(beginning);
                }
                None => {
                    println!("{page}: {command}");
                    run.get_or_insert_with(|| PageRun::start(&page)).execute(&command);
                }
            }
        }
    }
    assert!(unused.is_empty(), "no page contains these commands any more: {unused:?}");
}

#[test]
fn links_resolve() {
    let mut broken = Vec::new();
    for page in repository_files().into_iter().filter(|path| path.ends_with(".md")) {
        let text = read(&page);
        broken.extend(links(&text).filter(|target| !resolves(&page, target)).map(|target| format!("{page}: {target}")));
    }
    assert!(broken.is_empty(), "broken links: {broken:#?}");
}

/// Messages of the program, alerts, comments and scripts name pages by their path from the root of the repository.
#[test]
fn pages_that_other_files_name_exist() {
    let mut broken = Vec::new();
    for path in repository_files() {
        let Ok(text) = std::fs::read_to_string(root().join(&path)) else { continue };
        broken.extend(
            named_pages(&text).filter(|page| !resolves("README.md", page)).map(|page| format!("{path}: {page}")),
        );
    }
    assert!(broken.is_empty(), "these pages or headings do not exist: {broken:#?}");
}

#[test]
fn missing_pages_and_headings_are_found() {
    for (target, exists) in [("start/fly.md#deploy", true), ("start/fly.md#absent", false), ("absent.md", false)] {
        let page = format!("See [this]({target}).");
        let found: Vec<bool> = links(&page).map(|link| resolves(INDEX, link)).collect();
        assert_eq!(found, [exists], "{page}");

        let message = format!("see docs/{target}.");
        let found: Vec<bool> = named_pages(&message).map(|page| resolves("README.md", page)).collect();
        assert_eq!(found, [exists], "{message}");
    }
}

#[test]
fn the_index_lists_every_page() {
    let listed: BTreeSet<String> = links(&read(INDEX)).map(|target| format!("docs/{target}")).collect();
    let mut unlisted = files_in("docs");
    unlisted.retain(|path| path.ends_with(".md") && path != INDEX && !listed.contains(path));
    assert_eq!(unlisted, FORMER_NAMES, "{INDEX} must list all pages but the former names");
}

/// Returns the targets of the links of a page, except those to other sites.
fn links(text: &str) -> impl Iterator<Item = &str> {
    let targets = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    targets.filter(|target| !target.contains("://"))
}

/// Returns the paths of pages of the manual that occur in a text, each with its anchor.
fn named_pages(text: &str) -> impl Iterator<Item = &str> {
    let ends_path = |c: char| !c.is_ascii_alphanumeric() && !"/-_.#".contains(c);
    let paths = text.match_indices("docs/").filter_map(move |(start, _)| text[start..].split(ends_path).next());
    paths.map(|path| path.trim_end_matches('.')).filter(|path| path.contains(".md"))
}

/// Whether the file and the heading exist to which a link on `page` leads.
fn resolves(page: &str, target: &str) -> bool {
    let (path, anchor) = target.split_once('#').unwrap_or((target, ""));
    let page = root().join(page);
    let file = if path.is_empty() { page } else { page.with_file_name(path) };
    file.exists() && (anchor.is_empty() || anchors(&file).contains(anchor))
}

/// Returns the anchors of all headings of a page, as GitHub derives them.
fn anchors(file: &Path) -> BTreeSet<String> {
    let text = std::fs::read_to_string(file).unwrap();
    let outside_code = text.split("```").step_by(2).flat_map(str::lines);
    let headings = outside_code.filter(|line| line.starts_with('#')).filter_map(|line| line.split_once(' '));
    let kept = |c: &char| c.is_alphanumeric() || " -_".contains(*c);
    headings.map(|(_, title)| title.to_lowercase().chars().filter(kept).collect::<String>().replace(' ', "-")).collect()
}

#[test]
fn pages_are_short() {
    for (page, lines_max) in [("README.md", 150), ("ARCHITECTURE.md", 200)] {
        assert!(read(page).lines().count() <= lines_max, "{page} has more than {lines_max} lines");
    }
}

#[test]
fn all_settings_are_documented_with_their_defaults() {
    let declared: BTreeSet<String> = PROPERTIES
        .iter()
        .map(|property| match property.default {
            "" => format!("| `{}` | – |", property.name),
            default => format!("| `{}` | `{default}` |", property.name),
        })
        .collect();
    let text = read("docs/reference/settings.md");
    let rows = text.lines().filter(|line| line.starts_with("| `"));
    let documented = rows.filter_map(|row| Some(row[..=row.match_indices('|').nth(2)?.0].to_owned())).collect();
    let different: Vec<_> = declared.symmetric_difference(&documented).collect();
    assert!(different.is_empty(), "docs/reference/settings.md and the table of settings differ: {different:#?}");
}

/// Everything that ARCHITECTURE.md sets in code type must be a path in the repository or in `crates`, or occur in the source code.
#[test]
fn names_in_the_architecture_exist() {
    let mut sources = Vec::new();
    let mut folders: Vec<PathBuf> = ["src", "crates", "proto/src"].map(|folder| root().join(folder)).into();
    while let Some(folder) = folders.pop() {
        for path in std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
            if path.is_dir() { folders.push(path) } else { sources.push(std::fs::read_to_string(path).unwrap()) }
        }
    }
    let text = read("ARCHITECTURE.md");
    let names = text.split('`').skip(1).step_by(2);
    let exists = |name: &&str| {
        ["", "crates"].iter().any(|base| root().join(base).join(name).exists())
            || sources.iter().any(|source| source.contains(*name))
    };
    let unknown: Vec<&str> = names.filter(|name| !exists(name)).collect();
    assert!(unknown.is_empty(), "ARCHITECTURE.md names things that do not exist: {unknown:?}");
}
