//! Reads the pages of the manual, and the commands in them.

use std::path::Path;

/// Folders that builds, tools and nodes create in a checkout.
const GENERATED_FOLDERS: &[&str] = &["target", "node_modules", "tidegate-data"];

pub fn is_status(word: &&str) -> bool {
    word.len() == 3 && word.bytes().all(|byte| byte.is_ascii_digit())
}

pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

pub fn read(page: &str) -> String {
    std::fs::read_to_string(root().join(page)).unwrap_or_else(|error| panic!("{page}: {error}"))
}

/// Returns the paths of all files in a folder and below it, from the root of the repository. Leaves out hidden and
/// generated folders.
pub fn files_in(folder: &str) -> Vec<String> {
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

/// Returns the paths of all pages for users, from the root of the repository.
pub fn pages() -> Vec<String> {
    let mut pages = files_in("docs");
    pages.retain(|path| path.ends_with(".md"));
    pages.push("README.md".to_owned());
    pages
}

/// Returns the content of each code block in this language.
pub fn blocks<'t>(text: &'t str, language: &'t str) -> impl Iterator<Item = &'t str> {
    text.split("```").skip(1).step_by(2).filter_map(move |block| block.strip_prefix(language)?.strip_prefix('\n'))
}

/// Returns all commands in the code blocks of a page. A configuration file (`ini`) becomes a command that checks it,
/// and Lua code that begins with the name of its file one that writes it. Output (`text`), other code, YAML and parts of
/// fly.toml (`toml`, which `tests/fly` deploys) are left out.
pub fn commands(page: &str) -> Vec<String> {
    commands_in(page, &read(page))
}

/// As `commands`, for the text that a page has had in another commit.
pub fn commands_in(page: &str, text: &str) -> Vec<String> {
    let mut found = Vec::new();
    for block in text.split("```").skip(1).step_by(2) {
        let mut lines: Vec<&str> = block.lines().map(str::trim).collect();
        match lines.remove(0) {
            "sh" => found.extend(lines.join("\n").replace("\\\n", " ").lines().map(str::to_owned)),
            "console" => {
                let joined = lines.join("\n").replace("\\\n", " ");
                found.extend(joined.lines().filter_map(|line| line.strip_prefix("$ ")).map(str::to_owned));
            }
            // The variable of the page's own database would hide the hosts in the file.
            "ini" => found.push(format!(
                "env -u TIDEGATE_PG_HOST tidegate check --offline /dev/stdin <<'END'\n{}\nEND",
                lines.join("\n")
            )),
            "lua" if lines[0].ends_with(".lua") => {
                found.push(format!("cat >{} <<'END'\n{}\nEND", lines[0].trim_start_matches("-- "), lines.join("\n")));
            }
            "http" | "json" | "lua" | "python" | "sql" | "toml" | "text" | "yaml" => {}
            other => panic!("{page}: code block with the language {other:?}, which this test does not support"),
        }
    }
    found.retain(|command| !command.is_empty());
    found
}

/// Returns the HTTP statuses that the comment of a command names.
pub fn expected_statuses(command: &str) -> Vec<&str> {
    let comment = command.rsplit_once(" # ").map_or("", |(_, comment)| comment);
    comment.split([' ', ',']).filter(is_status).collect()
}
