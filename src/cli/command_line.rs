//! Parser for the command line.
//!
//! Rejected: an argument parser crate. Scripts written for Kong rely on its option `--vv` and on the wording of its
//! errors.

use std::collections::BTreeMap;

/// The declaration of a command.
#[derive(Debug, PartialEq, Eq)]
pub struct Command {
    pub name: &'static str,
    /// Empty if the command has no subcommands.
    pub subcommands: &'static [&'static str],
    /// Names of the positional arguments after the subcommand, for the help.
    pub arguments: &'static [&'static str],
    pub options: &'static [Flag],
    /// Description in the help.
    pub purpose: &'static str,
}

/// The declaration of an option.
#[derive(Debug, PartialEq, Eq)]
pub struct Flag {
    pub short: Option<&'static str>,
    pub long: &'static str,
    pub takes_value: bool,
}

/// A parsed command line.
#[derive(Debug, PartialEq, Eq)]
pub struct Invocation {
    pub command: &'static Command,
    pub subcommand: Option<&'static str>,
    options: BTreeMap<&'static str, Vec<String>>,
    pub arguments: Vec<String>,
    /// 0 by default, 1 with `--v`, 2 with `--vv`.
    pub verbosity: u8,
}

/// The reason why no command is executed, with the text to print.
#[derive(Debug, PartialEq, Eq)]
pub enum EarlyExit {
    Help(String),
    UsageError(String),
}

impl Invocation {
    /// Returns the value of an option, given its long name such as `--conf`.
    pub fn option(&self, long: &str) -> Option<&str> {
        self.options.get(long)?.last().map(String::as_str)
    }

    /// Returns all values of an option that can be repeated.
    pub fn all(&self, long: &str) -> impl Iterator<Item = &str> {
        self.options.get(long).into_iter().flatten().map(String::as_str)
    }

    pub fn has(&self, long: &str) -> bool {
        self.options.contains_key(long)
    }
}

const CONF: Flag = Flag { short: Some("-c"), long: "--conf", takes_value: true };
const PREFIX: Flag = Flag { short: Some("-p"), long: "--prefix", takes_value: true };
const YES: Flag = Flag { short: Some("-y"), long: "--yes", takes_value: false };
const QUIET: Flag = Flag { short: Some("-q"), long: "--quiet", takes_value: false };
const FORCE: Flag = Flag { short: Some("-f"), long: "--force", takes_value: false };
const DB_TIMEOUT: Flag = Flag { short: None, long: "--db-timeout", takes_value: true };
const LOCK_TIMEOUT: Flag = Flag { short: None, long: "--lock-timeout", takes_value: true };
const MIGRATE: Flag = Flag { short: None, long: "--run-migrations", takes_value: false };
const DRY_RUN: Flag = Flag { short: None, long: "--dry-run", takes_value: false };
const PARTIAL: Flag = Flag { short: None, long: "--partial", takes_value: false };
const REPLACE: Flag = Flag { short: None, long: "--replace", takes_value: false };
const NGINX_CONF: Flag = Flag { short: None, long: "--nginx-conf", takes_value: true };
const NGINX_FLAGS: Flag = Flag { short: None, long: "--nginx-conf-flags", takes_value: true };
const TIMEOUT: Flag = Flag { short: Some("-t"), long: "--timeout", takes_value: true };
const NODE: Flag = Flag { short: None, long: "--node", takes_value: true };
const APP: Flag = Flag { short: None, long: "--app", takes_value: true };
const HEADER: Flag = value("--header");
const CLIENT_IP: Flag = value("--client-ip");
const CONSUMER: Flag = value("--consumer");
const ROUTE: Flag = value("--route");
const SERVICE: Flag = value("--service");
const STATUS: Flag = value("--status");
const MIN_LATENCY: Flag = value("--min-latency-ms");
const REGION: Flag = value("--region");
const SAMPLE: Flag = value("--sample");
const WINDOW: Flag = value("--window");
const ONCE: Flag = Flag { short: None, long: "--once", takes_value: false };
const ALL: Flag = Flag { short: Some("-a"), long: "--all", takes_value: false };

const fn command(name: &'static str, options: &'static [Flag], purpose: &'static str) -> Command {
    Command { name, subcommands: &[], arguments: &[], options, purpose }
}

const fn value(long: &'static str) -> Flag {
    Flag { short: None, long, takes_value: true }
}

/// All commands. Options of Kong that tidegate does not need, such as `--nginx-conf`, are accepted and ignored.
pub static COMMANDS: &[Command] = &[
    command(
        "start",
        &[CONF, PREFIX, MIGRATE, DB_TIMEOUT, LOCK_TIMEOUT, NGINX_CONF, NGINX_FLAGS],
        "run a node in the foreground",
    ),
    command("docker-start", &[CONF, PREFIX, NGINX_CONF], "same as start, for scripts made for Kong's image"),
    Command {
        subcommands: &["bootstrap", "up", "finish", "list", "status", "import-kong"],
        ..command(
            "migrations",
            &[CONF, PREFIX, YES, QUIET, FORCE, DB_TIMEOUT, LOCK_TIMEOUT, DRY_RUN, PARTIAL, REPLACE],
            "create or update the schema in PostgreSQL; import-kong: copy the configuration of a Kong",
        )
    },
    Command {
        arguments: &["[FILE]"],
        ..command("check", &[CONF, PREFIX], "validate the settings and the files that they name")
    },
    command("health", &[CONF, PREFIX], "check whether the node in this prefix is running and ready"),
    command("version", &[ALL], "print the version; -a: also the compatible version of Kong"),
    Command {
        subcommands: &["init", "parse", "db_import", "db_export"],
        arguments: &["[FILE]"],
        ..command("config", &[CONF, PREFIX], "create, validate, import or export a declarative configuration file")
    },
    Command {
        subcommands: &["status", "leave"],
        ..command(
            "cluster",
            &[CONF, PREFIX, TIMEOUT],
            "status: list the nodes of the cluster; leave: drain and stop this node",
        )
    },
    Command {
        arguments: &["[METHOD]", "URL"],
        ..command(
            "explain",
            &[CONF, PREFIX, HEADER, CLIENT_IP, CONSUMER],
            "print the route, the plugins and the targets of a request, without sending it",
        )
    },
    command(
        "tail",
        &[CONF, PREFIX, ROUTE, SERVICE, CONSUMER, STATUS, MIN_LATENCY, REGION, SAMPLE],
        "print the requests of all nodes as they end",
    ),
    command("top", &[CONF, PREFIX, ROUTE, WINDOW, ONCE], "show rates, errors and latencies by route and region"),
    command(
        "demo",
        &[NODE, APP],
        "run a cluster of three regions on this machine to try out; Ctrl-C stops and removes it (--node and --app are for internal use)",
    ),
    command("prepare", &[CONF, PREFIX, NGINX_CONF], "create the prefix directory"),
    command("reload", &[CONF, PREFIX, NGINX_CONF, NGINX_FLAGS], "reload certificates and reopen log files"),
    command("stop", &[CONF, PREFIX, TIMEOUT], "drain and stop the node in this prefix"),
    Command { name: "quit", ..command("quit", &[CONF, PREFIX, TIMEOUT], "same as stop") },
];

/// Parses the arguments of the program, without the program's name.
pub fn parse(words: &[String]) -> Result<Invocation, EarlyExit> {
    let Some((name, rest)) = words.split_first() else { return Err(EarlyExit::UsageError(usage())) };
    if matches!(name.as_str(), "--help" | "-h" | "help") {
        return Err(EarlyExit::Help(usage()));
    }
    let name = if name == "--version" { "version" } else { name };
    let command = COMMANDS
        .iter()
        .find(|command| command.name == name)
        .ok_or_else(|| EarlyExit::UsageError(format!("No such command: {name}\n\n{}", usage())))?;
    let mut invocation =
        Invocation { command, subcommand: None, options: BTreeMap::new(), arguments: Vec::new(), verbosity: 0 };
    parse_words(&mut invocation, rest)?;
    parse_subcommand(&mut invocation)?;
    if let Some(extra) = invocation.arguments.get(command.arguments.len()) {
        return Err(unrecognized(command, extra));
    }
    Ok(invocation)
}

/// Parses options, and collects all other words as arguments.
fn parse_words(invocation: &mut Invocation, words: &[String]) -> Result<(), EarlyExit> {
    let command = invocation.command;
    let mut words = words.iter();
    while let Some(word) = words.next() {
        let (name, joined) = match word.split_once('=') {
            Some((name, value)) if name.starts_with("--") => (name, Some(value.to_owned())),
            _ => (word.as_str(), None),
        };
        match name {
            "--help" | "-h" => return Err(EarlyExit::Help(command_usage(command))),
            "--v" => invocation.verbosity = 1,
            "--vv" => invocation.verbosity = 2,
            name if name.starts_with('-') => {
                let flag =
                    find_flag(command, name).ok_or_else(|| unrecognized(command, name.trim_start_matches('-')))?;
                let value = match (flag.takes_value, joined) {
                    (true, joined) => {
                        joined.or_else(|| words.next().cloned()).ok_or_else(|| needs_value(command, name))?
                    }
                    (false, None) => String::new(),
                    (false, Some(_)) => return Err(unrecognized(command, word)),
                };
                invocation.options.entry(flag.long).or_default().push(value);
            }
            _ => invocation.arguments.push(word.clone()),
        }
    }
    Ok(())
}

/// Moves the first argument to `subcommand`, if the command has subcommands.
fn parse_subcommand(invocation: &mut Invocation) -> Result<(), EarlyExit> {
    let command = invocation.command;
    if command.subcommands.is_empty() {
        return Ok(());
    }
    if invocation.arguments.is_empty() {
        return Err(EarlyExit::UsageError(command_usage(command)));
    }
    let word = invocation.arguments.remove(0);
    let known = command.subcommands.iter().find(|known| **known == word);
    let wrong =
        || EarlyExit::UsageError(format!("No such command for {}: {word}\n\n{}", command.name, command_usage(command)));
    invocation.subcommand = Some(known.copied().ok_or_else(wrong)?);
    Ok(())
}

fn find_flag(command: &Command, name: &str) -> Option<&'static Flag> {
    let command = COMMANDS.iter().find(|known| known.name == command.name)?;
    command.options.iter().find(|flag| flag.long == name || flag.short == Some(name))
}

fn unrecognized(command: &Command, word: &str) -> EarlyExit {
    EarlyExit::UsageError(format!("tidegate: unrecognized parameter: {word}\n\n{}", command_usage(command)))
}

fn needs_value(command: &Command, name: &str) -> EarlyExit {
    EarlyExit::UsageError(format!("tidegate: {name} needs a value\n\n{}", command_usage(command)))
}

fn usage() -> String {
    let mut text = "Usage: tidegate COMMAND [OPTIONS]\n\nThe available commands are:\n".to_owned();
    for command in COMMANDS {
        text += &format!("  {:<11} {}\n", command.name, command.purpose);
    }
    text + "\nOptions:\n  --v         verbose\n  --vv        debug\n"
}

fn command_usage(command: &Command) -> String {
    let mut text = format!("Usage: tidegate {}", command.name);
    if !command.subcommands.is_empty() {
        text += &format!(" {}", command.subcommands.join("|"));
    }
    for argument in command.arguments {
        text += &format!(" {argument}");
    }
    text += &format!(" [OPTIONS]\n\n  {}\n\nOptions:\n", command.purpose);
    for flag in command.options {
        let short = flag.short.map_or_else(|| "   ".to_owned(), |short| format!("{short},"));
        text += &format!("  {short} {}{}\n", flag.long, if flag.takes_value { " VALUE" } else { "" });
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Result<Invocation, EarlyExit> {
        parse(&line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    fn check_wrong(line: &str, beginning: &str) {
        match parsed(line) {
            Err(EarlyExit::UsageError(text)) => assert!(text.starts_with(beginning), "{line}: {text}"),
            other => panic!("{line}: {other:?}"),
        }
    }

    #[test]
    fn options_have_short_and_long_forms() {
        for line in
            ["start -c a.conf -p /p --v", "start --conf a.conf --prefix=/p --v", "start --v --conf=a.conf -p /p"]
        {
            let start = parsed(line).unwrap();
            assert_eq!(
                (start.command.name, start.option("--conf"), start.option("--prefix")),
                ("start", Some("a.conf"), Some("/p"))
            );
            assert_eq!(start.verbosity, 1);
            assert!(!start.has("--run-migrations"));
        }
    }

    #[test]
    fn subcommands_and_arguments_are_distinguished() {
        let import = parsed("config db_import -c a.conf kong.yml").unwrap();
        assert_eq!((import.subcommand, import.arguments.as_slice()), (Some("db_import"), &["kong.yml".to_owned()][..]));
        assert_eq!(parsed("migrations up -y -q").unwrap().subcommand, Some("up"));
        assert_eq!(parsed("--version").unwrap().command.name, "version");
    }

    #[test]
    fn mistakes_get_kongs_messages() {
        check_wrong("nope", "No such command: nope\n\nUsage: tidegate COMMAND");
        check_wrong("migrations nope", "No such command for migrations: nope");
        check_wrong("start --bogus", "tidegate: unrecognized parameter: bogus\n\nUsage: tidegate start");
        check_wrong("start bogus", "tidegate: unrecognized parameter: bogus");
        check_wrong("version -a b", "tidegate: unrecognized parameter: b");
        check_wrong("start -c", "tidegate: -c needs a value");
        check_wrong("migrations", "Usage: tidegate migrations bootstrap|up");
        check_wrong("", "Usage: tidegate COMMAND");
    }

    #[test]
    fn help_is_not_an_error() {
        assert!(matches!(parsed("--help"), Err(EarlyExit::Help(_))));
        assert!(matches!(parsed("start --help"), Err(EarlyExit::Help(_))));
    }
}
