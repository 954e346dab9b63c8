//! The command line: output, error output and exit status of each command.

use std::process::{Command, Output, Stdio};

use crate::harness::postgres::Server;
use crate::harness::process::{Node, program, settings_of};
use crate::harness::tools;

const NO_SETTINGS: [(&str, &str); 0] = [];

fn run(node: &Node, arguments: &str) -> Output {
    node.command(arguments).current_dir(node.prefix()).output().unwrap()
}

fn stdout_and_stderr(output: &Output) -> (String, String) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (text(&output.stdout), text(&output.stderr))
}

/// Runs a command and checks its exit status. Its output must contain `stdout`, its error output `stderr`.
pub(crate) fn check(node: &Node, arguments: &str, status: i32, stdout: &str, stderr: &str) {
    let output = run(node, arguments);
    let (out, err) = stdout_and_stderr(&output);
    assert_eq!(output.status.code(), Some(status), "{arguments}\n{out}\n{err}");
    assert!(out.contains(stdout), "{arguments}: stdout lacks {stdout:?}:\n{out}");
    assert!(err.contains(stderr), "{arguments}: stderr lacks {stderr:?}:\n{err}");
}

fn write_file(node: &Node, name: &str, text: &str) {
    std::fs::write(node.prefix().join(name), text).unwrap();
}

#[test]
fn unknown_commands_print_the_usage_and_exit_with_1() {
    let node = Node::new(NO_SETTINGS);
    check(&node, "nope", 1, "", "No such command: nope");
    check(&node, "start --bogus", 1, "", "tidegate: unrecognized parameter: bogus");
    check(&node, "--help", 0, "The available commands are:", "");
    check(&node, "version", 0, env!("CARGO_PKG_VERSION"), "");
    check(&node, "version -a", 0, "Kong: 3.9.3", "");
}

#[test]
fn the_version_has_a_build_except_under_the_name_kong() {
    let node = Node::new(NO_SETTINGS);
    for words in ["version", "-V", "--version"] {
        check(&node, words, 0, concat!(env!("CARGO_PKG_VERSION"), "+"), "");
    }
    let kong = node.prefix().join("kong");
    std::os::unix::fs::symlink(program(), &kong).unwrap();
    let (out, _) = stdout_and_stderr(&Command::new(kong).arg("version").output().unwrap());
    assert_eq!(out, concat!(env!("CARGO_PKG_VERSION"), "\n"));
}

#[test]
fn output_to_a_closed_pipe_is_no_error() {
    let node = Node::new(NO_SETTINGS);
    for words in ["--help", "version -a", "man", "completion bash", "completion zsh", "completion fish"] {
        let (_, writer) = std::io::pipe().unwrap();
        let output = node.command(words).stdout(writer).stderr(Stdio::piped()).output().unwrap();
        assert_eq!((output.status.code(), stdout_and_stderr(&output).1), (Some(0), String::new()), "{words}");
    }
}

#[test]
fn bash_completes_subcommands_and_options() {
    let bash = tools::program("bash");
    for (line, expected) in
        [("clu", "cluster"), ("config db_e", "db_export"), ("migrations import-kong --pa", "--partial")]
    {
        let script = format!(
            r#"source <("$0" completion bash); COMP_WORDS=(tidegate {line}); COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1))
               _tidegate tidegate "${{COMP_WORDS[-1]}}" "${{COMP_WORDS[-2]}}"; printf %s "${{COMPREPLY[*]}}""#
        );
        let output = Command::new(&bash).args(["-c", &script]).arg(program()).output().unwrap();
        assert_eq!(stdout_and_stderr(&output), (expected.to_owned(), String::new()));
    }
}

#[test]
fn check_reports_all_invalid_settings_and_start_the_first() {
    let node = Node::new(NO_SETTINGS);
    write_file(&node, "good.conf", "log_level = info\n");
    check(&node, "check good.conf", 0, "configuration at good.conf is valid\n", "");
    write_file(&node, "bad.conf", "log_level = x\npg_port = y\n");
    check(&node, "check bad.conf", 1, "", " [error] log_level has an invalid value: 'x' (debug, info,");
    check(&node, "check bad.conf", 1, "", " [error] pg_port is not a number: 'y'\n");
    check(&node, "start -c bad.conf", 1, "", "Error: log_level has an invalid value: 'x'");
    let (_, err) = stdout_and_stderr(&run(&node, "start -c bad.conf"));
    assert!(!err.contains("pg_port") && err.ends_with("  Run with --v (verbose) or --vv (debug) for more details\n"));
    check(&node, "start -c gone.conf", 1, "", "Error: no file at: gone.conf\n");
}

#[test]
fn migrations_create_the_schema_and_report_its_state() {
    let database = Server::shared().create_empty_database();
    let node = Node::new(settings_of(&database));
    check(&node, "migrations list", 3, "", "tidegate migrations bootstrap");
    check(&node, "migrations up", 1, "", "tidegate migrations bootstrap");
    check(&node, "start", 1, "", "Error: the database has no tidegate schema yet: run `tidegate migrations bootstrap`");
    check(&node, "migrations bootstrap", 0, "Bootstrapping database...\n", "");
    check(&node, "migrations bootstrap", 0, "Database already bootstrapped\n", "");
    check(&node, "migrations up", 0, "Database is already up-to-date\n", "");
    check(&node, "migrations finish", 0, "No pending migrations to finish\n", "");
    check(&node, "migrations list", 0, "Executed migrations:\n", "");
    check(&node, "migrations status", 0, "\"bootstrapped\": true", "");
}

#[test]
fn start_fails_on_a_newer_schema() {
    let database = Server::shared().create_database();
    database.sql("INSERT INTO tidegate_migrations (number, name, checksum) VALUES (9999, 'future', '\\x00')");
    let node = Node::new(settings_of(&database));
    check(&node, "start", 1, "", "newer tidegate (9999_future): upgrade tidegate");
}

#[test]
fn migrations_do_nothing_without_postgres() {
    let node = Node::new(NO_SETTINGS);
    for subcommand in ["bootstrap", "up", "finish", "list", "status"] {
        check(&node, &format!("migrations {}", subcommand), 0, "Nothing to migrate with database = embedded\n", "");
    }
}

#[test]
fn configurations_are_parsed_imported_and_exported() {
    let node = Node::new(NO_SETTINGS);
    write_file(
        &node,
        "good.yml",
        "_format_version: '3.0'\nservices:\n- name: a\n  url: http://localhost\n  routes: [{name: r, paths: [/r]}]\n",
    );
    write_file(&node, "bad.yml", "_format_version: '3.0'\nservices:\n- name: a\n");
    check(&node, "config init new.yml", 0, "", "");
    check(&node, "config parse new.yml", 0, "parse successful\n", "");
    check(&node, "config init new.yml", 1, "", "new.yml already exists. Will not overwrite it.");
    check(&node, "config parse bad.yml", 1, "", "in 'host': required field missing");
    check(&node, "config parse gone.yml", 1, "", "Failed parsing:\ngone.yml: No such file or directory");
    check(&node, "config db_import good.yml", 0, "parse successful, beginning import\nimport successful\n", "");
    check(&node, "config db_export out.yml", 0, "", "");
    let exported = std::fs::read_to_string(node.prefix().join("out.yml")).unwrap();
    assert!(exported.contains("name: r") && exported.contains("/r"), "{exported}");
    check(&node, "config parse out.yml", 0, "parse successful\n", "");
}
