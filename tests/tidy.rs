//! Architecture and style rules that the compiler does not check. These tests read the source text.
//!
//! Each test collects all violations before it fails, so that one run shows them all.

#![allow(clippy::unwrap_used)]

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// The source folders of the crates that the program consists of.
const PRODUCT: [&str; 20] = [
    "proto/src",
    "crates/base/src",
    "crates/counters/src",
    "crates/limits/src",
    "crates/entity/src",
    "crates/core/src",
    "crates/plugin-kit/src",
    "crates/auth/src",
    "crates/ai/src",
    "crates/lua/src",
    "crates/openapi/src",
    "crates/plugins/src",
    "crates/snapshot/src",
    "crates/proxy/src",
    "crates/cluster/src",
    "crates/store/src",
    "crates/access/src",
    "crates/admin-http/src",
    "crates/admin/src",
    "src",
];
const BENCH: &str = "bench/src";

/// The crates of the two wings. No crate of one wing depends on a crate of the other.
const REQUEST_WING: &[&str] = &["plugin-kit", "auth", "ai", "lua", "openapi", "plugins", "snapshot", "proxy"];
const CLUSTER_WING: &[&str] = &["cluster", "store"];
/// The crates with the code of plugins.
const PLUGIN_CRATES: &[&str] = REQUEST_WING.split_at(6).0;

/// Modules of `crates/core/src` and `src` by layer, from the lowest to the highest. A module may import from itself and
/// from lower layers only. Cargo does the same for the crates.
const LAYERS: &[&[&str]] = &[
    &["sharded_table", "testing"],
    &["http1", "router", "balancer", "listen", "traffic"],
    &["plugin", "serving"],
    &["settings", "compat"],
    &["node"],
    &["cli"],
];

/// The folders of `crates/plugins/src` that contain plugins. None imports from another.
const CATEGORIES: &[&str] = &["logging", "monitoring", "security", "serverless", "traffic", "transform"];

/// The methods of `Plugin` that run only if `Plugin::phases` names them.
const OPTIONAL_PHASES: &[&str] = &["rewrite", "header_filter", "body_filter", "trace", "measure", "log", "preread"];

/// Crates that may be used in a few places only, each with the start of the allowed paths.
const RESTRICTED_CRATES: &[(&str, &str)] = &[
    ("bincode", "proto/src/"),
    ("tokio_postgres", "crates/store/src/postgres"),
    ("tokio_postgres_rustls", "crates/store/src/postgres"),
    ("redb", "crates/store/src/embedded"),
    ("multer", "crates/admin-http/src/"),
    ("serde_saphyr", "crates/entity/src/declarative/"),
    ("hickory_resolver", "crates/proxy/src/upstream/"),
    ("rcgen", "crates/core/src/listen/tls"),
    ("rcgen", "crates/cluster/src/transport/auth/identity"),
    ("rcgen", "src/node/acme/job"),
    ("rcgen", "bench/src/gateway/"),
    ("quinn", "crates/cluster/src/transport"),
    ("quinn_proto", "crates/cluster/src/transport/"),
    ("argon2", "crates/cluster/src/transport/auth/secret"),
    ("curve25519_dalek", "crates/cluster/src/transport/auth/key_exchange"),
    ("chitchat", "crates/cluster/src/membership"),
    ("mlua", "crates/lua/src"),
];

/// Maximum number of lines of a file without its tests.
const CODE_LINES_MAX: usize = 500;
/// Maximum number of lines of a file with its tests.
const FILE_LINES_MAX: usize = 800;
/// Files that may exceed these limits, each with the reason.
const LENGTH_EXCEPTIONS: &[(&str, &str)] = &[];

/// Names that say nothing about the content of a file or folder.
const UNWANTED_NAMES: &[&str] = &["util", "utils", "common", "helper", "helpers", "manager", "misc"];

/// A file of the repository.
struct Source {
    /// Path relative to the repository, separated by `/`.
    path: String,
    text: String,
    /// Whether the file contains test code only.
    is_test_code: bool,
    /// The lines without comments.
    lines: Vec<String>,
    /// Number of lines before the unit tests.
    code_lines: usize,
}

impl Source {
    fn new(path: String, text: String) -> Self {
        let tests = text.find("mod tests {").and_then(|tests| text[..tests].rfind("#[cfg(test)]"));
        let code_lines = text[..tests.unwrap_or(text.len())].lines().count();
        let lines = text.lines().map(|line| without_comment(line).to_owned()).collect();
        Self { is_test_code: path.starts_with("tests/"), path, text, lines, code_lines }
    }

    /// Returns the lines before the unit tests, without comments, numbered from 1.
    fn code(&self) -> impl Iterator<Item = (usize, &str)> {
        self.lines().take(if self.is_test_code { 0 } else { self.code_lines })
    }

    /// Returns all lines without comments, numbered from 1.
    fn lines(&self) -> impl Iterator<Item = (usize, &str)> {
        (1..).zip(self.lines.iter().map(String::as_str))
    }

    /// Returns the path within the source folder of a crate of the program.
    fn path_in_product(&self) -> Option<&str> {
        PRODUCT.iter().find_map(|folder| self.path.strip_prefix(folder)?.strip_prefix('/'))
    }

    /// Whether the file has unit tests of a module of the program. These files need no description, because the module
    /// has one.
    fn is_unit_test(&self) -> bool {
        self.path_in_product().is_some() && self.is_test_code
    }

    /// Returns the module of a file in `LAYERS`, for example `router` for `crates/core/src/router/list.rs`.
    fn module(&self) -> Option<&str> {
        match self.path.split('/').collect::<Vec<_>>()[..] {
            ["src", name, ..] | ["crates", "core", "src", name, ..] => name.split('.').next(),
            _ => None,
        }
    }

    /// Whether the file belongs to one of these libraries in `crates`.
    fn is_in(&self, crates: &[&str]) -> bool {
        let name = self.path.strip_prefix("crates/").and_then(|path| path.split('/').next());
        name.is_some_and(|name| crates.contains(&name))
    }

    /// Whether the file belongs to the program or to a library in `crates`.
    fn is_in_node(&self) -> bool {
        self.path.starts_with("src/") || self.path.starts_with("crates/")
    }
}

/// Replaces the re-exports that keep released paths working with empty lines. They are no imports, and may name any
/// module.
fn without_released_paths(text: &str) -> String {
    let mut parts = text.split("#[doc(hidden)]\npub use ");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |kept, part| {
        let (statement, rest) = part.split_once(';').unwrap_or_default();
        kept + &"\n".repeat(statement.lines().count()) + rest
    })
}

fn without_comment(line: &str) -> &str {
    if line.trim_start().starts_with("//") { "" } else { line.split(" // ").next().unwrap_or_default() }
}

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

/// Returns the path and the text of each selected file.
fn files(is_selected: impl Fn(&str) -> bool) -> Vec<(String, String)> {
    let mut found = Vec::new();
    walk(&root(), &mut found);
    found.retain(|path| is_selected(path));
    found.sort();
    let read = |path: String| {
        let text = fs::read_to_string(root().join(&path)).ok()?;
        Some((path, text))
    };
    found.into_iter().filter_map(read).collect()
}

fn walk(folder: &Path, found: &mut Vec<String>) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        if path.is_dir() && !path.is_symlink() {
            if !matches!(name.as_str(), "target" | ".git" | "tidegate-data" | "node_modules") {
                walk(&path, found);
            }
        } else if name != ".git" {
            found.push(path.strip_prefix(root()).unwrap().to_string_lossy().replace('\\', "/"));
        }
    }
}

fn rust_files() -> &'static [Source] {
    static SOURCES: LazyLock<Vec<Source>> = LazyLock::new(read_rust_files);
    &SOURCES
}

fn read_rust_files() -> Vec<Source> {
    let read = files(|path| path.ends_with(".rs") && !root().join(path).is_symlink()).into_iter();
    let mut sources: Vec<_> = read.map(|(path, text)| Source::new(path, without_released_paths(&text))).collect();
    assert!(sources.len() > 20, "too few source files were found");
    let tests: Vec<String> = sources.iter().flat_map(test_modules).collect();
    for source in &mut sources {
        let of_tests = |module: &String| {
            source.path.strip_prefix(module.as_str()).is_some_and(|rest| rest == ".rs" || rest.starts_with('/'))
        };
        source.is_test_code |= tests.iter().any(of_tests);
    }
    sources
}

/// Returns the paths, without `.rs`, of the modules that `source` declares for tests only.
fn test_modules(source: &Source) -> Vec<String> {
    let root = source.path.strip_suffix("/mod.rs").or(source.path.strip_suffix("/lib.rs"));
    let folder = root.or(source.path.strip_suffix(".rs")).unwrap_or_default();
    let text = source.text.replace("#[cfg(any(test, feature = \"testing\"))]", "#[cfg(test)]");
    let declared = text.split("#[cfg(test)]\n").skip(1).filter_map(|rest| {
        let line = rest.lines().find(|line| !line.starts_with("#["))?;
        line.split_once("mod ")?.1.strip_suffix(';')
    });
    declared.map(|name| format!("{folder}/{name}")).collect()
}

fn assert_none(rule: &str, violations: &[String]) {
    assert!(violations.is_empty(), "{rule}:\n  {}\n", violations.join("\n  "));
}

fn layer(module: &str) -> Option<usize> {
    LAYERS.iter().position(|layer| layer.contains(&module))
}

/// Returns the first names of the paths in a line that start with `root`.
fn names_after<'a>(line: &'a str, root: &'a str) -> impl Iterator<Item = &'a str> {
    line.split(root).skip(1).map(|rest| rest.split(|c| !is_name(c)).next().unwrap_or_default())
}

#[test]
fn modules_import_only_from_lower_layers() {
    let mut violations = Vec::new();
    for source in rust_files() {
        let Some(own) = source.module() else { continue };
        let Some(own_layer) = layer(own) else { continue };
        for (number, line) in source.lines() {
            for other in names_after(line, "crate::").filter(|other| *other != own) {
                if layer(other).is_some_and(|other_layer| other_layer >= own_layer) {
                    violations.push(format!("{}:{number}: {own} imports from {other}", source.path));
                }
            }
        }
    }
    assert_none("modules may import only from themselves and from lower layers", &violations);
}

#[test]
fn every_module_has_a_layer() {
    let violations: Vec<_> = rust_files()
        .iter()
        .filter_map(Source::module)
        .filter(|module| !matches!(*module, "lib" | "main") && layer(module).is_none())
        .map(str::to_owned)
        .collect();
    assert_none("modules without a layer in tests/tidy.rs", &violations);
}

#[test]
fn categories_of_plugins_do_not_import_from_each_other() {
    let mut violations = Vec::new();
    for source in rust_files() {
        let own = source.path.strip_prefix("crates/plugins/src/").and_then(|path| path.split('/').next());
        let Some(own) = own.filter(|own| CATEGORIES.contains(own)) else { continue };
        for (number, line) in source.code() {
            let others = names_after(line, "crate::").filter(|other| *other != own && CATEGORIES.contains(other));
            violations.extend(others.map(|other| format!("{}:{number}: {own} imports from {other}", source.path)));
        }
    }
    assert_none("code that several categories use belongs beside them", &violations);
}

#[test]
fn header_values_are_not_limited_to_ascii() {
    let mut violations = Vec::new();
    for source in rust_files().iter().filter(|source| source.path_in_product().is_some()) {
        for (number, line) in source.code() {
            if line.contains("HeaderValue::from_str") || line.contains("HeaderValue::try_from") {
                violations.push(format!("{}:{number}", source.path));
            }
        }
    }
    assert_none("these conversions refuse names such as José: use `utf8_value`", &violations);
}

#[test]
fn the_phases_of_plugins_agree_with_their_methods() {
    let mut violations = Vec::new();
    let mut plugins = 0;
    for source in rust_files().iter().filter(|source| source.is_in(PLUGIN_CRATES)) {
        let code = source.code().map(|(_, line)| line).collect::<Vec<_>>().join("\n");
        for rest in code.split(" Plugin for ").skip(1) {
            plugins += 1;
            let methods = rest.split("\n}").next().unwrap_or_default();
            violations.extend(disagreeing_phases(methods).iter().map(|phase| format!("{}: {phase}", source.path)));
        }
    }
    assert!(plugins > 0, "no plugin was found");
    assert_none("`Plugin::phases` must name the phases that have methods, and no others", &violations);
}

#[test]
fn disagreeing_phases_are_found() {
    let check = |flags: &str, methods: &[&str], expected: &[&str]| {
        let methods: String = methods.iter().map(|name| format!("\n    fn {name}(&self) {{\n    }}")).collect();
        let phases = format!("\n    fn phases(&self) -> Phases {{\n        Phases {{ {flags} }}\n    }}");
        assert_eq!(disagreeing_phases(&(phases + &methods)), expected, "{flags}");
    };
    check("log: self.is_on, trace", &["access", "log", "trace"], &[]);
    check("skips_access: true, log: true", &["log"], &[]);
    check("trace: self.log", &["access", "log", "trace"], &["log"]);
    check("log: false", &["access", "log"], &["log"]);
    check("rewrite: true", &["access"], &["rewrite"]);
    check("skips_access: true", &["access"], &["access"]);
}

/// Returns the phases that the method `phases` names and that have no method, and the other way round. `methods`: the
/// text of an implementation of `Plugin`.
fn disagreeing_phases(methods: &str) -> Vec<&'static str> {
    let has = |name: &str| methods.contains(&format!("\n    fn {name}("));
    let phases = methods.split("\n    fn phases(").nth(1).and_then(|rest| rest.split("\n    }").next());
    let flags: Vec<&str> = phases.unwrap_or_default().split(['{', ',', '}']).map(str::trim).collect();
    let sets = |name: &str| flags.iter().any(|flag| flag.split(':').next() == Some(name) && !flag.ends_with(": false"));
    let optional = OPTIONAL_PHASES.iter().copied().filter(|phase| sets(phase) != has(phase));
    optional.chain((has("access") && flags.contains(&"skips_access: true")).then_some("access")).collect()
}

#[test]
fn folders_begin_with_their_module() {
    let paths = || rust_files().iter().map(|source| Path::new(&source.path));
    let folders: BTreeSet<&Path> = paths().filter_map(Path::parent).collect();
    let beside = paths().filter(|path| folders.contains(path.with_extension("").as_path()));
    let violations: Vec<_> = beside.map(|path| path.display().to_string()).collect();
    assert_none("modules that stand beside their folder, and not in its mod.rs", &violations);
}

#[test]
fn the_wings_do_not_depend_on_each_other() {
    let mut violations = Vec::new();
    let mut forbid = |folder: &str, others: &[&str]| {
        let manifest = fs::read_to_string(root().join(folder).join("Cargo.toml")).unwrap();
        // The optional ones keep released signatures, and the workspace turns them off.
        for line in manifest.lines().filter(|line| !line.contains("optional = true")) {
            let name = line.strip_prefix("tidegate-").and_then(|rest| rest.split(['.', ' ']).next());
            if name.is_some_and(|name| others.contains(&name)) {
                violations.push(format!("{folder}: {line}"));
            }
        }
    };
    let independent = &["auth", "ai", "lua", "openapi"][..];
    for (crates, others) in [(REQUEST_WING, CLUSTER_WING), (CLUSTER_WING, REQUEST_WING), (independent, independent)] {
        for name in crates {
            forbid(&format!("crates/{name}"), others);
        }
    }
    forbid("tests/sim", REQUEST_WING);
    for name in PLUGIN_CRATES.iter().chain(&["entity", "core"]) {
        forbid(&format!("crates/{name}"), &["limits"]);
    }
    assert_none("dependencies that the layout forbids", &violations);
}

#[test]
fn items_of_other_crates_are_reexported_by_name() {
    let mut violations = Vec::new();
    for source in rust_files().iter().filter(|source| source.is_in_node() && !source.is_test_code) {
        // `limits` presents the modules of `counters` as its own.
        if source.path == "crates/limits/src/lib.rs" {
            continue;
        }
        let text = fs::read_to_string(root().join(&source.path)).unwrap();
        for tree in text.split("pub use ").skip(1).filter_map(|rest| rest.split(';').next()) {
            let mut paths = Vec::new();
            expand(tree, &[], &mut paths);
            if tree.contains('*') || paths.iter().any(|path| is_module_of_library(path)) {
                violations.push(format!("{}: {tree}", source.path));
            }
        }
    }
    assert_none("re-exports that would make each later public item a promise", &violations);
}

/// Whether a path such as `tidegate_core::router` names a library or one of its public modules.
fn is_module_of_library(path: &[String]) -> bool {
    let Some(name) = path.first().and_then(|name| name.strip_prefix("tidegate_")) else { return false };
    let is_of_counters = path.get(1).is_some_and(|module| module == "counter");
    let name = if name == "limits" && is_of_counters { "counters" } else { name };
    let ending = format!("{}/src", name.replace('_', "-"));
    let folder = PRODUCT.iter().find(|folder| folder.ends_with(&ending)).unwrap();
    let Some((module, parents)) = path[1..].split_last() else { return true };
    let parent = root().join(folder).join(parents.join("/")).join(if parents.is_empty() { "lib.rs" } else { "mod.rs" });
    fs::read_to_string(parent).is_ok_and(|text| text.contains(&format!("pub mod {module};")))
}

#[test]
fn limits_use_no_socket_file_or_clock() {
    // A request that waits for a right or a place uses the timer of its runtime, which tests can pause.
    let words = [
        "std::fs",
        "std::net",
        "tokio::fs",
        "tokio::net",
        "std::time::Instant",
        "SystemTime",
        "Timestamp::now",
        "clock::",
        "_file::",
    ];
    let mut violations = Vec::new();
    for source in rust_files().iter().filter(|source| source.is_in(&["counters", "limits"])) {
        let named = source.code().filter(|(_, line)| words.iter().any(|word| line.contains(word)));
        violations.extend(named.map(|(number, line)| format!("{}:{number}: {}", source.path, line.trim())));
    }
    assert_none("the time and all data are arguments in the crates counters and limits", &violations);
}

#[test]
fn imports_are_written_without_root_groups_and_super() {
    let mut violations = Vec::new();
    for source in rust_files() {
        for (number, line) in source.lines() {
            let group = line.split_once(concat!("use crate::", "{")).map(|(_, group)| group);
            if group.is_some_and(|group| group.is_empty() || group.contains("::")) {
                violations.push(format!("{}:{number}: grouped paths from the crate root", source.path));
            }
        }
        for (number, line) in source.code() {
            if line.contains("super::") {
                violations.push(format!("{}:{number}: path with super::", source.path));
            }
        }
    }
    assert_none("write imports as `use crate::router::Route;`", &violations);
}

#[test]
fn every_file_has_a_description() {
    let has_description = |source: &Source| source.is_unit_test() || source.text.starts_with("//!");
    let violations: Vec<_> =
        rust_files().iter().filter(|source| !has_description(source)).map(|source| source.path.clone()).collect();
    assert_none("files without a description (`//!`) in the first line", &violations);
}

#[test]
fn files_have_a_limited_length() {
    let mut violations = Vec::new();
    for source in rust_files().iter().filter(|source| !source.is_test_code) {
        let (code, all) = (source.code().count(), source.lines().count());
        let long = code > CODE_LINES_MAX || all > FILE_LINES_MAX;
        let listed = LENGTH_EXCEPTIONS.iter().any(|(path, reason)| *path == source.path && !reason.is_empty());
        if long != listed {
            violations.push(format!("{}: {code} lines of code, {all} in all, listed: {listed}", source.path));
        }
    }
    assert_none("files that are too long, or listed as too long although they are not", &violations);
}

#[test]
fn no_code_is_unfinished() {
    let words = ["todo", "unimplemented", "dbg"].map(|word| format!("{word}!("));
    let mut violations = Vec::new();
    for source in rust_files() {
        for (number, line) in source.lines() {
            if words.iter().any(|word| line.contains(word)) {
                violations.push(format!("{}:{number}: {}", source.path, line.trim()));
            }
        }
    }
    assert_none("placeholders for missing code", &violations);
}

#[test]
fn production_code_does_not_panic() {
    let words = [".unwrap()", ".expect(", "panic!(", "unreachable!(", "process::exit("];
    let mut violations = Vec::new();
    for source in rust_files().iter().filter(|source| source.is_in_node()) {
        for (number, line) in source.code() {
            if words.iter().any(|word| line.contains(word)) {
                violations.push(format!("{}:{number}: {}", source.path, line.trim()));
            }
        }
    }
    assert_none("code that may panic outside of tests", &violations);
}

/// The field `headers` of a head is empty unless a plugin has asked for the map. Code that read it would miss fields.
#[test]
fn the_maps_of_heads_are_read_through_their_methods() {
    let mut violations = Vec::new();
    for source in rust_files() {
        let rules = [
            (source.is_in(PLUGIN_CRATES), "exchange.request.headers"),
            (source.path.starts_with("crates/proxy/src/exchange/"), "head.headers"),
        ];
        for (_, field) in rules.iter().filter(|(applies, _)| *applies) {
            let named = source.code().filter(|(_, line)| line.contains(field));
            violations.extend(named.map(|(number, _)| format!("{}:{number}", source.path)));
        }
    }
    assert_none("use `fields()` or `header_map()` in place of `headers`", &violations);
}

#[test]
fn the_gateway_never_unpacks_all_customers() {
    let unpacking = [
        "directory.consumers",
        "directory.consumer(",
        ".consumers_by_username",
        ".consumers_by_custom_id",
        ".consumer_by_custom_id(",
        ".credentials_by_id",
        "credentials.find(",
        " consumer_with_key(",
    ];
    // These implement the released methods, or build directories for tests.
    let allowed =
        ["core/src/plugin/directory/", "core/src/plugin/accessors.rs", "auth/src/key_auth/mod.rs", "/testing/"];
    let mut violations = Vec::new();
    for source in rust_files().iter().filter(|source| source.path_in_product().is_some()) {
        if !allowed.iter().any(|path| source.path.contains(path)) {
            let named = source.code().filter(|(_, line)| unpacking.iter().any(|name| line.contains(name)));
            violations.extend(named.map(|(number, line)| format!("{}:{number}: {}", source.path, line.trim())));
        }
    }
    assert_none("use the find_ methods of Directory", &violations);
}

#[test]
fn the_data_plane_uses_json_only_in_plugins() {
    let plane = ["core/src/router", "core/src/balancer", "core/src/listen", "counters/src/counter", "proxy"];
    let mut violations = Vec::new();
    for source in
        rust_files().iter().filter(|source| plane.iter().any(|part| source.path.starts_with(&format!("crates/{part}"))))
    {
        let named = source.code().filter(|(_, line)| line.contains("serde_json"));
        violations.extend(named.map(|(number, _)| format!("{}:{number}", source.path)));
    }
    assert_none("JSON in modules of the data plane", &violations);
}

#[test]
fn generic_code_names_no_entity_kind() {
    let generic = ["crates/entity/src/", "crates/store/src/", "crates/admin/src/entities/"];
    // `kind/mod.rs` has the table of all kinds. The history, rollouts, erasures and billing dates have kinds of their own.
    // A merge with Kong has rules about access for single kinds, as a restore has.
    let own = ["kind/mod.rs", "kinds/", "catalog/billing_dates.rs", "erasure/", "history/", "kong_merge/", "rollout/"]
        .map(|path| format!("crates/entity/src/{path}"));
    // Only the kinds that direct requests are indexed for searches.
    let searches = ["search", "neighbours", "arrivals", "arrival_index"]
        .map(|name| format!("crates/entity/src/catalog/{name}.rs"));
    let is_kinds_own_file = |path: &str| own.iter().chain(&searches).any(|own| path.starts_with(own));
    let constant = |rest: &str| rest.chars().take(2).filter(char::is_ascii_uppercase).count() == 2;
    let named = ["\"services\"", "\"routes\"", "\"consumers\"", "\"plugins\"", "\"config\""];
    let mut violations = Vec::new();
    for source in rust_files() {
        if is_kinds_own_file(&source.path) || !generic.iter().any(|folder| source.path.starts_with(folder)) {
            continue;
        }
        for (number, line) in source.code().filter(|(_, line)| !line.contains("#[cfg(")) {
            if line.split("Kind::").skip(1).any(constant) || named.iter().any(|name| line.contains(name)) {
                violations.push(format!("{}:{number}: {}", source.path, line.trim()));
            }
        }
    }
    assert_none("generic code that names a kind of entity", &violations);
}

#[test]
fn only_the_exchange_runs_plugin_chains() {
    let allowed = [
        "src/compat/",
        "crates/core/src/compat/",
        "crates/core/src/plugin/",
        "crates/snapshot/src/",
        "crates/proxy/src/exchange/",
        "crates/proxy/src/stream/phases.rs",
    ];
    let mut violations = Vec::new();
    for source in rust_files() {
        if !source.is_in_node() || allowed.iter().any(|folder| source.path.starts_with(folder)) {
            continue;
        }
        let named = source.code().filter(|(_, line)| line.contains("PluginChain") || line.contains("ChainRun"));
        violations.extend(named.map(|(number, line)| format!("{}:{number}: {}", source.path, line.trim())));
    }
    assert_none("plugin chains are used outside of the exchanges of requests and streams", &violations);
}

#[test]
fn restricted_crates_are_used_only_in_allowed_places() {
    let mut violations = Vec::new();
    for source in rust_files().iter().filter(|source| !source.is_test_code) {
        for (name, allowed_path) in RESTRICTED_CRATES.iter().filter(|(name, _)| source.text.contains(name)) {
            for (number, line) in source.code() {
                let used = line.contains(&format!("{name}::")) && !line.contains(&format!("_{name}::"));
                let allowed = RESTRICTED_CRATES
                    .iter()
                    .any(|(other, allowed_path)| other == name && source.path.starts_with(allowed_path));
                if used && !allowed {
                    violations.push(format!("{}:{number}: {name} may be used only in {allowed_path}", source.path));
                }
            }
        }
    }
    assert_none("restricted crates are used in other places", &violations);
}

#[test]
fn names_have_a_meaning() {
    let mut violations = Vec::new();
    for source in rust_files() {
        let unwanted = |part: &str| UNWANTED_NAMES.contains(&part);
        if source.path.split(['/', '.']).any(unwanted) {
            violations.push(source.path.clone());
        }
        for (number, line) in source.code() {
            if line.contains("fn get_") {
                violations.push(format!("{}:{number}: {}", source.path, line.trim()));
            }
        }
    }
    assert_none("names without meaning, and `get_` prefixes", &violations);
}

#[test]
fn public_type_names_are_unique_in_their_crate() {
    let keywords = ["struct", "enum", "trait", "type", "union"];
    let mut violations = Vec::new();
    for crate_folder in PRODUCT.into_iter().chain([BENCH]) {
        let mut types: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for source in rust_files().iter().filter(|source| source.path.starts_with(crate_folder)) {
            for (number, line) in source.code() {
                // Associated types are indented, and private types have no visibility.
                let Some(item) = line.strip_prefix("pub") else { continue };
                let words: Vec<_> = item.split(|c: char| !is_name(c)).filter(|word| !word.is_empty()).collect();
                let keyword = words.iter().take(4).position(|word| keywords.contains(word));
                if let Some(name) = keyword.and_then(|at| words.get(at + 1)) {
                    types.entry((*name).to_owned()).or_default().push(format!("{}:{number}", source.path));
                }
            }
        }
        let repeated = types.into_iter().filter(|(_, places)| places.len() > 1);
        violations.extend(repeated.map(|(name, places)| format!("{name}: {}", places.join(", "))));
    }
    assert_none("one name for several types", &violations);
}

#[test]
fn no_file_contains_paths_of_a_machine() {
    let machine_paths = [concat!("/wo", "rk/"), concat!("/ro", "ot/"), concat!("/ho", "me/"), concat!("/Us", "ers/")];
    let mut violations = Vec::new();
    for (file, text) in files(|path| !path.starts_with("tests/scenarios/")) {
        if !machine_paths.iter().any(|path| text.contains(path)) {
            continue;
        }
        for (at, line) in text.lines().enumerate() {
            // The home of the user in the image.
            let others = line.replace(concat!("/ho", "me/kong"), "");
            if machine_paths.iter().any(|path| others.contains(path)) {
                violations.push(format!("{file}:{}: {}", at + 1, line.trim()));
            }
        }
    }
    assert_none("paths in home or working folders of a machine", &violations);
}

/// Names of the modules from the root of a crate to a module. Empty for the root itself.
type ModulePath = Vec<String>;

/// The imports within one folder: importing child, imported child, and one example for each pair.
type ChildImports = BTreeMap<String, BTreeMap<String, String>>;

#[test]
fn folders_have_no_import_cycles() {
    let sources = rust_files();
    let mut violations = Vec::new();
    let programs = sources.iter().filter_map(|source| source.path.strip_suffix("/main.rs"));
    let bench_programs: Vec<&str> = programs.filter(|folder| folder.starts_with(BENCH)).collect();
    for base in PRODUCT.into_iter().chain([BENCH]).chain(bench_programs.iter().copied()) {
        for (folder, imports) in imports_by_folder(base, sources) {
            let folder = if folder.is_empty() { base.to_owned() } else { format!("{base}/{}", folder.join("/")) };
            // The modules at the top of these crates are ordered by layers.
            let has_layers = folder == "src" || folder == "crates/core/src";
            let is_other_crate = folder != base && bench_programs.contains(&folder.as_str());
            if !has_layers && !is_other_crate {
                violations.extend(cycles(&imports).iter().map(|cycle| describe_cycle(&folder, cycle, &imports)));
            }
        }
    }
    assert_none("import cycles within a folder", &violations);
}

#[test]
fn import_cycles_are_found() {
    let check = |files: &[(&str, &str)], expected: &[&[&str]]| {
        let source = |(path, text): &(&str, &str)| Source::new((*path).to_owned(), (*text).to_owned());
        let sources: Vec<_> = files.iter().map(source).collect();
        let found: Vec<_> = imports_by_folder("src", &sources).values().flat_map(cycles).collect();
        assert_eq!(found, expected, "{files:?}");
    };
    check(&[("src/a/b.rs", "use crate::a::c::C;"), ("src/a/c.rs", "fn c() {}")], &[]);
    check(&[("src/a/b.rs", "use crate::a::c::C;"), ("src/a/c.rs", "fn c() { crate::a::b::B }")], &[&["b", "c"]]);
    check(&[("src/a/mod.rs", "pub use b::B;"), ("src/a/b.rs", "use crate::a::A;")], &[&["a", "b"]]);
    check(
        &[("src/a.rs", "use crate::a::{\n    b::{self, B},\n};"), ("src/a/b.rs", "use crate::a::A;")],
        &[&["a", "b"]],
    );
    check(
        &[("src/a/b.rs", "use crate::a::c::C;"), ("src/a/b/d.rs", ""), ("src/a/c.rs", "use crate::a::b::d;")],
        &[&["b", "c"]],
    );
    check(&[("src/a/b.rs", "use crate::a::{c::C, B};"), ("src/a/c.rs", "// use crate::a::b::B;")], &[]);
}

/// Returns the imports between the direct children of each folder in the crate whose files are in `base`.
///
/// A file and the folder of the same name are one child. The module file of the folder itself is a child with the
/// folder's name.
fn imports_by_folder(base: &str, sources: &[Source]) -> BTreeMap<ModulePath, ChildImports> {
    let modules: BTreeMap<ModulePath, &Source> = sources
        .iter()
        .filter(|source| !source.is_test_code)
        .filter_map(|source| Some((module_path(base, &source.path)?, source)))
        .collect();
    let mut folders: BTreeMap<ModulePath, ChildImports> = BTreeMap::new();
    for (importer, source) in &modules {
        for path in imported_paths(importer, source, &modules) {
            let known = (0..=path.len()).rev().find(|length| modules.contains_key(&path[..*length]));
            let imported = &path[..known.unwrap_or_default()];
            // A module that `#[path]` includes from another folder.
            if imported.is_empty() && path.len() > 1 && path[0].starts_with(char::is_lowercase) {
                continue;
            }
            let shared = importer.iter().zip(imported).take_while(|(own, other)| own == other).count();
            let folder = &importer[..shared];
            let own_file = folder.last().map_or("lib", String::as_str);
            let child = |module: &[String]| module.get(shared).map_or(own_file, String::as_str).to_owned();
            let (from, to) = (child(importer), child(imported));
            if from != to {
                let example = format!("{} names {}", source.path, path.join("::"));
                folders.entry(folder.to_vec()).or_default().entry(from).or_default().insert(to, example);
            }
        }
    }
    folders
}

/// Returns the module of a path, for example `["router", "list"]` for `crates/core/src/router/list.rs` and `["router"]` for
/// `crates/core/src/router/mod.rs`. `None` for paths outside of `base`.
fn module_path(base: &str, path: &str) -> Option<ModulePath> {
    let inside = path.strip_prefix(base)?.strip_prefix('/')?.strip_suffix(".rs")?;
    let mut names: ModulePath = inside.split('/').map(str::to_owned).collect();
    if matches!(names.last()?.as_str(), "mod" | "lib" | "main") {
        names.pop();
    }
    Some(names)
}

/// Returns the paths, from the root of the crate, that a module names: `crate::` paths, and paths that start with one
/// of its children.
fn imported_paths(module: &[String], source: &Source, modules: &BTreeMap<ModulePath, &Source>) -> Vec<ModulePath> {
    let code = source.code().map(|(_, line)| line).collect::<Vec<_>>().join("\n");
    let mut found = Vec::new();
    for (at, _) in code.match_indices("::") {
        let start = code[..at].rfind(|c: char| !is_name(c)).map_or(0, |before| before + 1);
        let first = &code[start..at];
        if first.is_empty() || code[..start].ends_with("::") || code[..start].ends_with("pub(in ") {
            continue;
        }
        let child = [module, &[first.to_owned()]].concat();
        if first == "crate" {
            expand(&code[at + 2..], &[], &mut found);
        } else if modules.contains_key(&child) {
            expand(&code[at + 2..], &child, &mut found);
        }
    }
    found
}

fn is_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

/// Adds the paths that start with `path` and continue with the start of `text`, which may be a group in braces. Returns
/// the text after them.
fn expand<'a>(text: &'a str, path: &[String], found: &mut Vec<ModulePath>) -> &'a str {
    let text = text.trim_start();
    if let Some(mut members) = text.strip_prefix('{') {
        while !members.is_empty() {
            members = members.trim_start_matches(|c: char| c == ',' || c.is_whitespace());
            if let Some(rest) = members.strip_prefix('}') {
                return rest;
            }
            let rest = expand(members, path, found);
            // A member with further text, such as `a as b`, ends at the next comma or brace.
            members = rest.find([',', '}']).map_or("", |end| &rest[end..]);
        }
        return members;
    }
    let (name, rest) = text.split_at(text.find(|c| !is_name(c)).unwrap_or(text.len()));
    let longer = if matches!(name, "" | "self") { path.to_vec() } else { [path, &[name.to_owned()]].concat() };
    match rest.strip_prefix("::") {
        Some(rest) if rest.starts_with(|c| is_name(c) || c == '{') => expand(rest, &longer, found),
        _ => {
            found.push(longer);
            rest
        }
    }
}

/// Returns the strongly connected components with more than one child, each sorted.
fn cycles(imports: &ChildImports) -> Vec<Vec<String>> {
    let reached: BTreeMap<&String, BTreeSet<&String>> =
        imports.keys().map(|child| (child, reachable(child, imports))).collect();
    let reach_each_other =
        |one: &String, other: &String| reached.get(one).is_some_and(|reached| reached.contains(other));
    let mut found = BTreeSet::new();
    for child in imports.keys().filter(|child| reach_each_other(child, child)) {
        let cycle = imports.keys().filter(|other| reach_each_other(child, other) && reach_each_other(other, child));
        found.insert(cycle.cloned().collect::<Vec<_>>());
    }
    found.into_iter().collect()
}

fn reachable<'a>(child: &String, imports: &'a ChildImports) -> BTreeSet<&'a String> {
    let mut reached = BTreeSet::new();
    let mut pending: Vec<&String> = imports.get(child).into_iter().flat_map(BTreeMap::keys).collect();
    while let Some(next) = pending.pop() {
        if reached.insert(next) {
            pending.extend(imports.get(next).into_iter().flat_map(BTreeMap::keys));
        }
    }
    reached
}

fn describe_cycle(folder: &str, cycle: &[String], imports: &ChildImports) -> String {
    let within = |name: &&String| cycle.contains(name);
    let examples = imports.iter().filter(|(child, _)| cycle.contains(child)).flat_map(|(_, imported)| {
        imported.iter().filter(|(other, _)| within(other)).map(|(other, example)| format!("\n    {other}: {example}"))
    });
    format!("{folder}: {}{}", cycle.join(", "), examples.collect::<String>())
}
