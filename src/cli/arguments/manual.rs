//! `tidegate completion` and `tidegate man`: texts that are generated from the tree of commands.

use std::io::{self, Write};

use clap::Command;
use clap_complete::Shell;
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};
use tidegate_base::order::Order;

use crate::cli::arguments::CompletedShell;
use crate::settings::raw::DEFAULT_FILES;

/// Returns the script that completes commands and options in a shell.
pub(crate) fn completion(mut program: Command, shell: CompletedShell) -> String {
    let shell = match shell {
        CompletedShell::Bash => Shell::Bash,
        CompletedShell::Zsh => Shell::Zsh,
        CompletedShell::Fish => Shell::Fish,
    };
    // The generator panics if a write fails, so it must not write to a pipe.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut program, "tidegate", &mut script);
    String::from_utf8_lossy(&script).into_owned()
}

/// Returns the man page in roff, with a section for each command.
pub(crate) fn man_page(program: Command) -> io::Result<String> {
    let mut program = program.disable_help_subcommand(true);
    program.build();
    let mut page = Vec::new();
    let man = Man::new(program.clone()).title("TIDEGATE");
    man.render_title(&mut page)?;
    man.render_name_section(&mut page)?;
    man.render_synopsis_section(&mut page)?;
    let description = format!(
        "All commands read the settings from the variables TIDEGATE_NAME and KONG_NAME, and from the file that --conf \
         names, or else from the first of {}. The exit status is 0 after a success and 1 after an error, unless a \
         command describes another one.",
        DEFAULT_FILES.join(", ")
    );
    Roff::new().control("SH", ["DESCRIPTION"]).text([roman(description)]).to_writer(&mut page)?;
    man.render_options_section(&mut page)?;
    write_subcommands(&program, &program, &mut page)?;
    Ok(String::from_utf8_lossy(&page).into_owned())
}

/// Writes a section for each command below `parent`, without the options of the whole `program`.
fn write_subcommands(program: &Command, parent: &Command, page: &mut Vec<u8>) -> io::Result<()> {
    let mut commands: Vec<_> = parent.get_subcommands().collect();
    commands.order_by_key(|command| command.get_display_order());
    for command in commands {
        let title = command.get_bin_name().unwrap_or_default().to_uppercase();
        let about = command.get_about().map(|about| format!("{about}.")).unwrap_or_default();
        Roff::new().control("SH", [title.as_str()]).text([roman(about)]).to_writer(page)?;
        let man = Man::new(command.clone().mut_args(|option| {
            let is_general = program.get_arguments().any(|general| general.get_id() == option.get_id());
            if is_general { option.hide(true) } else { option }
        }));
        let mut parts = Vec::new();
        man.render_synopsis_section(&mut parts)?;
        man.render_options_section(&mut parts)?;
        page.write_all(String::from_utf8_lossy(&parts).replace("\n.SH ", "\n.SS ").as_bytes())?;
        let mut examples = Roff::new();
        examples.control("SS", ["EXAMPLES"]).control("nf", []);
        for line in command.get_after_help().map(ToString::to_string).unwrap_or_default().lines().skip(1) {
            examples.text([roman(line.trim())]);
        }
        examples.control("fi", []).to_writer(page)?;
        write_subcommands(program, command, page)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::command_line::commands;

    #[test]
    fn the_man_page_covers_commands_subcommands_and_their_options() {
        let page = man_page(commands()).unwrap();
        for command in commands().get_subcommands() {
            assert!(page.contains(&format!(".SH \"TIDEGATE {}\"", command.get_name().to_uppercase())), "{command}");
        }
        for part in [".TH TIDEGATE 1", "TIDEGATE MIGRATIONS IMPORT-KONG", r"\-\-partial", r"tidegate quit \-\-wait=15"]
        {
            assert!(page.contains(part), "{part}:\n{page}");
        }
        assert!(!page.contains(r"\-\-node") && !page.contains("available commands"), "{page}");
    }

    #[test]
    fn completions_have_subcommands_and_options() {
        for shell in [CompletedShell::Bash, CompletedShell::Zsh, CompletedShell::Fish] {
            let script = completion(commands(), shell);
            assert!(script.contains("db_export") && script.contains("min-latency-ms"), "{shell:?}");
        }
    }
}
