//! README.md, ARCHITECTURE.md and docs/: links must resolve, and settings and names must exist.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use tidegate::settings::table::PROPERTIES;

use crate::harness::manual::{files_in, read, root};

const INDEX: &str = "docs/README.md";
/// The navigation of the site. mdBook leaves out the pages that it does not list.
const SITE_CONTENTS: &str = "docs/SUMMARY.md";

/// Pages that only link to their successor. They remain because a message of a release names them.
const FORMER_NAMES: &[&str] = &["docs/restore.md"];

fn repository_files() -> Vec<String> {
    files_in("")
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
fn the_index_and_the_site_list_every_page() {
    let lists = [INDEX, SITE_CONTENTS];
    for list in lists {
        let listed: BTreeSet<String> = links(&read(list)).map(|target| format!("docs/{target}")).collect();
        let mut unlisted = files_in("docs");
        unlisted.retain(|path| path.ends_with(".md") && !lists.contains(&path.as_str()) && !listed.contains(path));
        assert_eq!(unlisted, FORMER_NAMES, "{list} must list all pages but the former names");
    }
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
    let outside_code = text.split("```").step_by(2);
    let names = outside_code.flat_map(|prose| prose.split('`').skip(1).step_by(2));
    let exists = |name: &&str| {
        ["", "crates"].iter().any(|base| root().join(base).join(name).exists())
            || sources.iter().any(|source| source.contains(*name))
    };
    let unknown: Vec<&str> = names.filter(|name| !exists(name)).collect();
    assert!(unknown.is_empty(), "ARCHITECTURE.md names things that do not exist: {unknown:?}");
}
