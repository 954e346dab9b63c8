//! Parses the command line. Mistakes get the messages and the exit status of Kong, on which scripts rely.

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgAction, ArgMatches, Command, CommandFactory, FromArgMatches};

use crate::cli::arguments::remote::REMOTE;
use crate::cli::arguments::{Invocation, OPTIONS_OF_SUBCOMMANDS};
use crate::cli::terminal::without_controls;

/// Layout of each help text. The usage comes first, as in Kong.
const HELP_TEMPLATE: &str = "{usage-heading} {usage}\n\n{about}\n\n{all-args}{after-help}";

/// The commands that refuse two values for one option. In the others the last one counts, as in Kong.
const WITH_SINGLE_VALUES: [&str; 9] =
    ["block", "explain", "history", "limits", "rollout", "tail", "token", "top", "usage"];

/// Words for which the most similar command does something else: the parent command, the word, and what is meant.
const MEANT_COMMANDS: [(Option<&str>, &str, &str); 3] =
    [(None, "status", "health"), (None, "unblock", "block lift"), (Some("rollout"), "status", "show")];

/// The reason why no command is executed, with the text to print.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum EarlyExit {
    Help(String),
    ConsumptionError(String),
}

/// Parses the name of the program and its arguments.
pub(crate) fn parse(mut words: Vec<String>) -> Result<Invocation, EarlyExit> {
    if let Some(first) = words.get_mut(1).filter(|first| matches!(first.as_str(), "--version" | "-V")) {
        "version".clone_into(first);
    }
    let parsed = commands().try_get_matches_from(&words).and_then(|matches| Invocation::from_arg_matches(&matches));
    let invocation = parsed.map_err(|error| early_exit(&error, words.get(1..).unwrap_or_default()))?;
    match repetition(&words) {
        Some(mistake) => Err(EarlyExit::ConsumptionError(format!("tidegate: {}\n", without_controls(&mistake)))),
        None => Ok(invocation),
    }
}

/// Returns the tree of all commands and options.
pub(crate) fn commands() -> Command {
    let mut program = Invocation::command().mut_subcommands(|command| command.disable_help_subcommand(true));
    for (name, subcommand, ids) in OPTIONS_OF_SUBCOMMANDS {
        program = program.mut_subcommand(name, |command| {
            let options = command.get_arguments().filter(|option| ids.contains(&option.get_id().as_str()));
            let shown: Vec<_> = options.map(|option| option.clone().hide(false)).collect();
            command.mut_subcommand(subcommand, |subcommand| subcommand.args(shown))
        });
    }
    in_kongs_style(program)
}

/// Sets the layout of the help of a command and its subcommands, and lets each option take any word as its value.
fn in_kongs_style(command: Command) -> Command {
    let command = command.help_template(HELP_TEMPLATE).mut_subcommands(in_kongs_style);
    command.mut_args(|option| {
        let has_value = !option.is_positional() && option.get_action().takes_values();
        option.allow_hyphen_values(has_value)
    })
}

/// Returns the error for an option that has got different values, of which the command would use only the last.
fn repetition(words: &[String]) -> Option<String> {
    let program = commands();
    let collecting = WITH_SINGLE_VALUES.iter().fold(program.clone(), |all, name| all.mut_subcommand(name, collecting));
    repetition_in(&program, &collecting.try_get_matches_from(words).ok()?)
}

/// Makes a command and its subcommands keep all values of their options.
fn collecting(command: Command) -> Command {
    let command = command.mut_subcommands(collecting);
    command.mut_args(|option| if has_single_value(&option) { option.action(ArgAction::Append) } else { option })
}

fn repetition_in(command: &Command, matches: &ArgMatches) -> Option<String> {
    let own = command.get_arguments().filter(|option| has_single_value(option)).find_map(|option| {
        let mut values = matches.get_raw(option.get_id().as_str())?.map(|value| value.to_string_lossy());
        let first = values.next()?;
        let other = values.find(|value| *value != first)?;
        let name = option.get_long()?;
        Some(format!("--{name} takes one value, but got '{first}' and '{other}': run the command once for each"))
    });
    own.or_else(|| {
        let (name, matches) = matches.subcommand()?;
        repetition_in(command.find_subcommand(name)?, matches)
    })
}

/// The options that select a node are exempt, so that a command line can override those of a shell alias.
fn has_single_value(option: &Arg) -> bool {
    matches!(option.get_action(), ArgAction::Set)
        && !option.is_positional()
        && option.get_help_heading() != Some(REMOTE)
}

fn early_exit(error: &clap::Error, words: &[String]) -> EarlyExit {
    let text = error.render().to_string();
    if !error.use_stderr() {
        return EarlyExit::Help(text);
    }
    let context = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    let last_option = words.last().filter(|word| word.starts_with('-'));
    let mistake = match (error.kind(), last_option) {
        (ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand, _) => return EarlyExit::ConsumptionError(text),
        (ErrorKind::InvalidSubcommand, _) => {
            let parent = parent(words).map(|name| format!(" for {name}")).unwrap_or_default();
            format!("No such command{parent}: {}", context(ContextKind::InvalidSubcommand))
        }
        (ErrorKind::UnknownArgument, _) => {
            format!("tidegate: unrecognized parameter: {}", context(ContextKind::InvalidArg).trim_start_matches('-'))
        }
        (ErrorKind::InvalidValue, Some(option)) if context(ContextKind::InvalidValue).is_empty() => {
            format!("tidegate: {option} needs a value")
        }
        _ => return EarlyExit::ConsumptionError(format!("tidegate: {}", text.trim_start_matches("error: "))),
    };
    let meant = meant_command(parent(words).as_deref(), &context(ContextKind::InvalidSubcommand));
    let suggestion = meant.or(suggestion(error).map(String::as_str)).map(|word| format!("Did you mean '{word}'?"));
    let help = "For more information, try '--help'.".to_owned();
    let parts = [without_controls(&mistake), suggestion.unwrap_or_default(), context(ContextKind::Usage), help];
    let parts: Vec<_> = parts.into_iter().filter(|part| !part.is_empty()).collect();
    EarlyExit::ConsumptionError(parts.join("\n\n") + "\n")
}

/// Returns the command among `words`, if it has subcommands.
fn parent(words: &[String]) -> Option<String> {
    let program = commands();
    let command = words.iter().find_map(|word| program.find_subcommand(word))?;
    command.has_subcommands().then(|| command.get_name().to_owned())
}

fn meant_command(parent: Option<&str>, word: &str) -> Option<&'static str> {
    MEANT_COMMANDS.iter().find(|(above, typed, _)| *above == parent && *typed == word).map(|(.., meant)| *meant)
}

/// Returns the command or option that is most similar to the unknown one.
fn suggestion(error: &clap::Error) -> Option<&String> {
    match error.get(ContextKind::SuggestedSubcommand).or(error.get(ContextKind::SuggestedArg))? {
        ContextValue::String(word) => Some(word),
        ContextValue::Strings(by_rising_similarity) => by_rising_similarity.last(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::arguments::{MigrationCommand, ProgramCommand};

    fn parsed(line: &str) -> Result<Invocation, EarlyExit> {
        parse(std::iter::once("tidegate").chain(line.split_whitespace()).map(str::to_owned).collect())
    }

    fn check_wrong(line: &str, beginning: &str) {
        match parsed(line) {
            Err(EarlyExit::ConsumptionError(text)) => assert!(text.starts_with(beginning), "{line}: {text}"),
            other => panic!("{line}: {other:?}"),
        }
    }

    fn help(line: &str) -> String {
        match parsed(line) {
            Err(EarlyExit::Help(text)) => text,
            other => panic!("{line}: {other:?}"),
        }
    }

    /// Checks a command and all below it. `path` is the command line that calls it.
    fn check_documented(command: &Command, path: &str) {
        assert!(command.get_about().is_some(), "{path} has no description");
        for option in command.get_arguments() {
            assert!(option.get_help().is_some(), "{path}: {} has no description", option.get_id());
        }
        let examples = command.get_after_help().unwrap_or_else(|| panic!("{path} has no example")).to_string();
        assert!(examples.lines().count() > 1, "{path}");
        for example in examples.lines().skip(1).map(str::trim) {
            assert!(example.starts_with(path), "{path}: {example}");
            let words = example.split(['|', '>']).next().unwrap().trim_start_matches("tidegate");
            assert!(!matches!(parsed(words), Err(EarlyExit::ConsumptionError(_))), "{example}");
        }
        command.get_subcommands().for_each(|below| check_documented(below, &format!("{path} {}", below.get_name())));
    }

    #[test]
    fn each_command_has_a_valid_example_and_each_option_a_description() {
        commands().debug_assert();
        check_documented(&commands(), "tidegate");
    }

    #[test]
    fn options_have_short_and_long_forms_and_the_last_one_counts() {
        for line in ["start -c a -p /p --v", "start --conf a --prefix=/p --v", "--v -p /p start -c b --conf=a --v"] {
            let global = parsed(line).unwrap().global;
            assert_eq!((global.conf.as_deref(), global.prefix.as_deref()), (Some("a"), Some("/p")), "{line}");
            assert_eq!(global.verbosity(), 1);
        }
    }

    #[test]
    fn a_selection_with_two_values_is_refused() {
        for command in ["usage", "usage statements", "limits reset", "limits credit 5", "tail", "explain /"] {
            let line = format!("{command} --consumer ann --consumer=bob");
            check_wrong(&line, "tidegate: --consumer takes one value, but got 'ann' and 'bob'");
            let harmless = "--consumer ann --consumer ann --json --json -c a -c b --token-file a --token-file b";
            assert!(parsed(&format!("{command} {harmless}")).is_ok(), "{command}");
        }
        check_wrong("token create a --role read --role admin", "tidegate: --role takes one value");
    }

    #[test]
    fn time_limits_can_have_units() {
        let ProgramCommand::Stop(options) = parsed("stop -t 1 -t 10m --wait 15").unwrap().command else { panic!() };
        assert_eq!((options.timeout, options.wait), (600, 15));
        assert!(matches!(parsed("cluster leave -t 2m").unwrap().command, ProgramCommand::Cluster { timeout: 120, .. }));
        assert!(parsed("rollout start a --stage fra --watch --timeout 10m").is_ok());
    }

    #[test]
    fn command_lines_of_scripts_are_accepted() {
        for line in [
            "--version -a",
            "-V",
            "version -c a",
            "demo -c a --vv",
            "quit --wait=15",
            "start --nginx-conf a --nginx-conf-flags -x --db-timeout 1 --lock-timeout 1",
            "migrations -y -c a list -f -q --db-timeout 1 --lock-timeout=1",
            "cluster -t 5 status",
            "cluster status --timeout 5",
            "config -c a db_import kong.yml",
            "explain POST --header a:1 http://a --header b:2",
            "check a -c b",
        ] {
            assert!(parsed(line).is_ok(), "{line}: {:?}", parsed(line));
        }
    }

    #[test]
    fn options_of_a_subcommand_can_stand_before_and_after_it() {
        for line in ["migrations --dry-run import-kong --replace", "migrations --replace import-kong --dry-run"] {
            let ProgramCommand::Migrations(options) = parsed(line).unwrap().command else { panic!("{line}") };
            assert_eq!(options.command, MigrationCommand::ImportKong);
            assert_eq!((options.dry_run, options.partial, options.replace), (true, false, true), "{line}");
        }
        for line in ["cluster -t 5 leave", "cluster leave -t 5"] {
            assert!(matches!(parsed(line).unwrap().command, ProgramCommand::Cluster { timeout: 5, .. }), "{line}");
        }
    }

    #[test]
    fn mistakes_get_kongs_messages_and_a_suggestion() {
        check_wrong("xyz", "No such command: xyz\n\nUsage: tidegate ");
        check_wrong("strat", "No such command: strat\n\nDid you mean 'start'?\n\nUsage: tidegate ");
        check_wrong("status", "No such command: status\n\nDid you mean 'health'?");
        check_wrong("rollout status a", "No such command for rollout: status\n\nDid you mean 'show'?");
        check_wrong("migrations nope", "No such command for migrations: nope");
        check_wrong("start --bogus", "tidegate: unrecognized parameter: bogus\n\nUsage: tidegate start");
        check_wrong("top --onec", "tidegate: unrecognized parameter: onec\n\nDid you mean '--once'?");
        check_wrong("start bogus", "tidegate: unrecognized parameter: bogus");
        check_wrong("version -a b", "tidegate: unrecognized parameter: b");
        check_wrong("start -c", "tidegate: -c needs a value");
        check_wrong("stop -t x", "tidegate: invalid value 'x' for '--timeout");
        check_wrong("explain", "tidegate: the following required arguments were not provided:\n  <[METHOD] URL>");
        check_wrong("migrations", "Usage: tidegate migrations ");
        check_wrong("", "Usage: tidegate ");
    }

    #[test]
    fn help_lists_the_options_that_a_command_uses() {
        assert_eq!(help("help start"), help("start --help"));
        assert!(help("help migrations import-kong").contains("--partial"));
        assert!(!help("migrations up -h").contains("--partial"));
        assert!(!help("demo --help").contains("--node"));
    }
}
