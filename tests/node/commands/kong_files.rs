//! Configuration files in the forms that Kong's users publish: old formats, numbers with exponents, top-level credentials
//! that name their consumer, Lua templates, and vault references.

use std::path::{Path, PathBuf};

use crate::harness::process::Node;

/// Runs `tidegate config parse` for a file of the folder `kong_files`. Returns whether it succeeded, and its output.
fn parse(file: &Path) -> (bool, String) {
    let output = Node::new([("database", "off")]).command("config parse").arg(file).output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8(text).unwrap())
}

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/node/commands/kong_files")
}

#[test]
fn files_for_the_open_source_kong_are_accepted() {
    for name in ["application.yml", "old_format.yml", "health_checks.yml", "vault_references.yml"] {
        let (is_accepted, output) = parse(&folder().join(name));
        assert!(is_accepted, "{name}: {output}");
    }
}

#[test]
fn an_export_of_the_enterprise_edition_is_accepted() {
    let (is_accepted, output) = parse(&folder().join("enterprise_export.yml"));
    assert!(is_accepted, "{output}");
}

#[test]
fn enterprise_parts_are_refused_by_name() {
    let (is_accepted, output) = parse(&folder().join("enterprise.yml"));
    assert!(!is_accepted);
    for part in ["plugin 'canary' not enabled", "plugin 'jq' not enabled", "use http and https"] {
        assert!(output.contains(part), "{part}: {output}");
    }
}
