//! `tidegate plugin check`: lists what the custom plugins in a folder use and tidegate lacks.

use std::path::Path;

use tidegate_admin::endpoints::of_custom_plugins::is_built_in_path;
use tidegate_lua::custom;
use tidegate_lua::custom::report::{PluginFinding, PluginReport};

use crate::cli::arguments::{GlobalOptions, PluginCommand};
use crate::cli::failure::CommandFailure;
use crate::cli::load::load;
use crate::cli::terminal::print;

pub(crate) fn run(global: &GlobalOptions, command: PluginCommand) -> Result<(), CommandFailure> {
    let PluginCommand::Check { folder } = command;
    std::fs::read_dir(&folder).map_err(|error| format!("cannot read the folder {folder}: {error}"))?;
    let reports = custom::survey_beside(Path::new(&folder), &load(global)?.prepare_lua(), &is_built_in_path)?;
    if reports.is_empty() {
        return Err(format!("there is no plugin in {folder}: no folder below it has a handler.lua").into());
    }
    print(&reports.iter().map(text).collect::<Vec<_>>().join("\n"));
    if reports.iter().all(|report| missing_count(report) == 0) { Ok(()) } else { Err(String::new().into()) }
}

fn missing_count(report: &PluginReport) -> usize {
    report.findings.iter().filter(|finding| matches!(finding, PluginFinding::Missing(_))).count()
}

fn text(report: &PluginReport) -> String {
    let line = |finding: &PluginFinding| {
        let (label, text) = match finding {
            PluginFinding::Works(text) => ("ok", text),
            PluginFinding::Missing(text) => ("error", text),
            PluginFinding::Warning(text) => ("warning", text),
        };
        format!("  {label:<8} {}\n", text.replace(char::is_control, " "))
    };
    let verdict = match missing_count(report) {
        0 if report.findings.iter().any(|finding| matches!(finding, PluginFinding::Warning(_))) => {
            "no errors, but warnings".to_owned()
        }
        0 => "tidegate has all that the code needs, as far as its text shows".to_owned(),
        1 => "1 error".to_owned(),
        count => format!("{count} errors"),
    };
    let name = &report.name;
    let lines = report.findings.iter().map(line).collect::<String>();
    format!("plugin {name} ({})\n{lines}{name}: {verdict}\n", report.file.display())
}
