//! The result of `tidegate explain --log` as text, as JSON and as an exit status.

use std::cmp::Reverse;

use serde::Serialize;
use serde_json::{Value, json};
use tidegate_base::order::Order;

use crate::cli::explain::batches::{BrokenLines, LINE_BYTES_MAX, LineCounts, ProbeRules};
use crate::cli::explain::findings::{FindingGroup, FindingKey, LogFindings, RouteVerdict};
use crate::cli::explain::kong_log::{ENTRY_BYTES_MAX, LineFlaw, RouteLabel};
use crate::cli::terminal::{printable, shortened};

/// Maximum numbers of groups, and of broken lines for each flaw, in the text. The JSON has more.
const SHOWN_GROUPS_MAX: usize = 50;
const SHOWN_LINES_MAX: usize = 10;
/// Maximum number of characters of the names of headers in a note.
const NAMES_CHARS_MAX: usize = 100;

pub(super) struct LogReport {
    pub rules: ProbeRules,
    pub counts: LineCounts,
    pub findings: LogFindings,
}

#[derive(Serialize)]
struct ListedFinding<'a> {
    verdict: RouteVerdict,
    #[serde(flatten)]
    key: &'a FindingKey,
    #[serde(flatten)]
    group: &'a FindingGroup,
}

impl LogReport {
    /// Returns 2 if there is a difference, else 3 if a part of the log could not be checked, else 0.
    pub(super) fn exit_status(&self) -> u8 {
        let is_whole = self.counts.broken.is_empty() && !self.findings.verdicts.contains_key(&RouteVerdict::Hidden);
        match self.findings.differences() {
            0 if is_whole => 0,
            0 => 3,
            _ => 2,
        }
    }

    pub(super) fn json(&self) -> Value {
        json!({
            "lines": self.counts.lines,
            "requests": self.findings.requests(),
            "differences": self.findings.differences(),
            "verdicts": self.findings.verdicts,
            "findings": self.listed(),
            "skipped": self.counts.skipped,
            "broken": self.counts.broken,
            "notes": self.notes(),
        })
    }

    pub(super) fn text(&self) -> String {
        let listed = self.listed();
        let mut text = String::new();
        for finding in listed.iter().take(SHOWN_GROUPS_MAX) {
            let FindingGroup { count, line, example } = finding.group;
            text += &row(count, &finding.headline());
            text += &row(&"", &format!("line {line}: {example}"));
        }
        if listed.len() > SHOWN_GROUPS_MAX {
            text += &row(&"", &format!("and {} smaller groups, which --json lists", listed.len() - SHOWN_GROUPS_MAX));
        }
        if !listed.is_empty() {
            text.push('\n');
        }

        let requests = self.findings.requests();
        text += &format!(
            "Lines: {}, requests: {requests}, differences: {}\n",
            self.counts.lines,
            self.findings.differences()
        );
        for (verdict, count) in &self.findings.verdicts {
            text += &row(count, meaning(*verdict));
        }
        if self.counts.skipped > 0 {
            text += &row(&self.counts.skipped, "skipped: error log, streams, or no valid request for Kong either");
        }
        for (flaw, broken) in &self.counts.broken {
            text += &row(&broken.count, &format_broken(*flaw, broken));
        }
        for note in self.notes() {
            text += &format!("\nNote: {}\n", printable(&note));
        }
        text
    }

    /// Returns the groups, the largest differences first.
    fn listed(&self) -> Vec<ListedFinding<'_>> {
        let mut listed = Vec::new();
        for (&verdict, groups) in &self.findings.groups {
            listed.extend(groups.iter().map(|(key, group)| ListedFinding { verdict, key, group }));
        }
        listed.order_by_key(|it| (!it.verdict.is_difference(), Reverse(it.group.count), it.group.line));
        listed
    }

    /// Returns a sentence for each conclusion that the log does not permit.
    fn notes(&self) -> Vec<String> {
        let compared = self.rules.compared.as_ref();
        let mut notes = Vec::new();
        if self.findings.lacks_routes {
            let way_out = "the JSON of the plugin file-log also shows whether it is the same one";
            notes.push(format!("lines without Kong's route show only whether a request gets any route: {way_out}"));
        }

        let host_matters = self.findings.lacks_hosts && compared.is_none_or(|parts| parts.host);
        let of_hosts = match self.rules.hosts.len() {
            0 if host_matters => Some("lines without a host match no route that needs one: give it with --host"),
            2.. if host_matters => {
                Some("a line without a host counts as routed if any of the hosts has a route for it")
            }
            1.. if !self.findings.lacks_hosts => Some("--host had no effect, because each line names its host"),
            _ => None,
        };
        notes.extend(of_hosts.map(str::to_owned));

        if self.findings.lacks_headers && compared.is_none_or(|parts| !parts.headers.is_empty()) {
            let names = compared.map(|parts| Vec::from_iter(parts.headers.iter().map(String::as_str)).join(", "));
            let names = shortened(names.as_deref().unwrap_or("a header"), NAMES_CHARS_MAX);
            notes.push(format!("lines without headers match routes that need {names} only by the values of --header"));
        }
        notes
    }
}

impl ListedFinding<'_> {
    fn headline(&self) -> String {
        let FindingKey { kong_route, route, status, pattern } = self.key;
        let parts = [
            pattern.clone(),
            kong_route.as_ref().map(|route| format!("{} in Kong", name(route))),
            route.as_ref().map(|route| format!("{} here", name(route))),
            status.map(|status| format!("status {status}")),
        ];
        let parts = Vec::from_iter(parts.into_iter().flatten()).join(", ");
        format!("{}: {}", meaning(self.verdict), if parts.is_empty() { "all further groups" } else { &parts })
    }
}

fn row(count: &dyn std::fmt::Display, text: &str) -> String {
    format!("{count:>9}  {}\n", printable(text))
}

fn name(route: &RouteLabel) -> String {
    route.name.clone().unwrap_or_else(|| route.id.unwrap_or_default().to_string())
}

fn meaning(verdict: RouteVerdict) -> &'static str {
    match verdict {
        RouteVerdict::Same => "as in Kong",
        RouteVerdict::Routed => "a route, which may differ from Kong's",
        RouteVerdict::Undecided => "no route, and a status such as 404 from Kong or its service",
        RouteVerdict::Hidden => "a route outside the scope of the token",
        RouteVerdict::OtherRoute => "another route",
        RouteVerdict::NewRoute => "a route where Kong had none",
        RouteVerdict::Refused => "refused by the gateway",
        RouteVerdict::NoRoute => "no route",
    }
}

fn format_broken(flaw: LineFlaw, broken: &BrokenLines) -> String {
    let reason = match flaw {
        LineFlaw::TooLong => {
            &format!("over {} MiB, or {} KiB for one request", LINE_BYTES_MAX >> 20, ENTRY_BYTES_MAX >> 10)
        }
        LineFlaw::InvalidJson => "invalid or incomplete JSON",
        LineFlaw::OtherJson => "JSON without the fields of Kong's log, such as request.uri",
        LineFlaw::UnknownFormat => "neither JSON nor Kong's default access log",
    };
    let lines = Vec::from_iter(broken.lines.iter().take(SHOWN_LINES_MAX).map(u64::to_string));
    let more = if broken.lines.len() > SHOWN_LINES_MAX { ", …" } else { "" };
    format!("broken, {reason}: line {}{more}", lines.join(", "))
}
