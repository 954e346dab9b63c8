//! `tidegate routes`: prints each route with the protections that apply to it, from a node or from a declarative file.

use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value, json};
use tidegate_admin::answers::route_table::{ListedRoute, RouteAccess, RoutePlugin, RouteTable};
use tidegate_admin::endpoints::route_table;
use tidegate_snapshot::build::SnapshotBuilder;
use tracing::subscriber::{NoSubscriber, with_default};
use uuid::Uuid;

use crate::cli::arguments::GlobalOptions;
use crate::cli::arguments::traffic::RoutesOptions;
use crate::cli::client::RESPONSE_BYTES_MAX;
use crate::cli::config;
use crate::cli::database::block_on;
use crate::cli::failure::CommandFailure;
use crate::cli::load::load;
use crate::cli::selected_node::SelectedNode;
use crate::cli::terminal::{self, on_one_line, pretty, print, printable, wrapped};

/// Number of routes in one response of the node.
const PAGE_SIZE: &str = "1000";
/// Time limit for one page. The node judges all routes for it, on a thread that yields to requests.
const PAGE_TIMEOUT: Duration = Duration::from_secs(60);
/// Width of the first column with its gap. All further lines of a route are indented by it.
const INDENT: usize = 11;
/// Maximum width of a column of names. A longer name shifts the rest of its own line.
const NAME_WIDTH_MAX: usize = 24;

pub(crate) fn run(global: &GlobalOptions, options: &RoutesOptions) -> Result<(), CommandFailure> {
    let document = match &options.file {
        Some(file) => json!(of_file(global, file)?),
        None => block_on(of_node(global, options))?,
    };
    let table = RouteTable::deserialize(&document).map_err(|error| error.to_string())?;
    print(&if options.json { pretty(&document) } else { format_table(&table, terminal::width()) });

    let failures = if options.check { failures(&table) } else { Vec::new() };
    if failures.is_empty() { Ok(()) } else { Err(failures.join("\n").into()) }
}

/// Returns a line for each kind of route that fails the check.
fn failures(table: &RouteTable) -> Vec<String> {
    let line = |is_failing: fn(&ListedRoute) -> bool, text: &str, advice: &str| {
        let routes =
            Vec::from_iter(table.data.iter().filter(|route| is_failing(route)).map(|route| names(route)[0].clone()));
        (!routes.is_empty()).then(|| format!("{text}: {}; {advice}", routes.join(", ")))
    };
    let advice = "add a login, or the tag intent:public to a route that is meant to be open";
    let open = line(ListedRoute::is_open_by_mistake, "routes that are or may be open", advice);
    let holes = line(ListedRoute::has_hole, "routes with a way past a protection", "the list has the fixes");
    open.into_iter().chain(holes).collect()
}

/// Returns all pages as one table. Its routes keep the fields that this version does not have.
async fn of_node(global: &GlobalOptions, options: &RoutesOptions) -> Result<Value, String> {
    let node = SelectedNode::new(global, &options.remote)?;
    let admin = node.admin()?.clone().with_limits(PAGE_TIMEOUT, RESPONSE_BYTES_MAX);
    let routes: Vec<Value> = admin.list("/debug/routes", &[("size", PAGE_SIZE)]).await?;
    let mut table = RouteTable::default();
    for route in &routes {
        let route = ListedRoute::deserialize(route).map_err(|error| format!("cannot read a route: {error}"))?;
        table.count(&route.access);
    }
    let mut document = json!(table);
    document["data"] = routes.into();
    Ok(document)
}

fn of_file(global: &GlobalOptions, file: &str) -> Result<RouteTable, String> {
    let settings = load(global)?;
    let entities = config::parse(file, &settings)?.entities();
    let builder = SnapshotBuilder::new(settings.prepare_lua(), settings.node.unsupported_plugins)
        .with_router_flavor(settings.node.router_flavor)
        .with_route_order(settings.node.route_order);
    // Plugins would log that they cannot start their tasks, and repeat the warnings about the file.
    let (table, errors) = with_default(NoSubscriber::default(), || route_table::of_file(&entities, builder));
    for error in errors {
        tracing::warn!("{} {} cannot be built in this environment: {}", error.kind, error.id, printable(&error.reason));
    }
    Ok(table)
}

/// `width`: that of the terminal, at which lines are broken.
fn format_table(table: &RouteTable, width: Option<usize>) -> String {
    let names = Vec::from_iter(table.data.iter().map(names));
    let column_width = |column: usize, header: &str| {
        let widths = names.iter().map(|names| names[column].chars().count());
        widths.filter(|width| *width <= NAME_WIDTH_MAX).fold(header.len(), usize::max)
    };
    let route_width = column_width(0, "ROUTE");
    let service_width = column_width(1, "SERVICE");
    let columns = |route: &str, service: &str, matches: &str| {
        format!("{route:<route_width$}  {service:<service_width$}  {matches}")
    };

    let mut text = String::new();
    if !table.data.is_empty() {
        text += &block("ACCESS", &columns("ROUTE", "SERVICE", "MATCHES"), width);
    }
    for (route, [name, service]) in table.data.iter().zip(&names) {
        let mut lines = vec![columns(name, service, &printable(&route.matches.conditions().join("  ")))];
        lines.extend(details(route).iter().map(|line| format!("- {}", printable(line))));
        text += &block(&label(route), &lines.join("\n"), width);
    }
    text + &wrapped(&table.sentence(), width)
}

/// Returns the names of a route and its service.
fn names(route: &ListedRoute) -> [String; 2] {
    let name = |name: &Option<String>, id: Uuid| name.as_deref().map_or_else(|| id.to_string(), printable);
    let service = route.service.as_ref().map_or_else(|| "-".to_owned(), |service| name(&service.name, service.id));
    [name(&route.name, route.id), service]
}

/// Returns the access in a word, which is in capitals if the route needs attention.
fn label(route: &ListedRoute) -> String {
    let word = printable(route.access.as_str());
    if route.access.known() == Some(RouteAccess::Protected) && !route.exposed_by.is_empty() {
        return "EXPOSED".to_owned();
    }
    if route.is_open_by_mistake() || route.has_hole() { word.to_uppercase() } else { word }
}

fn details(route: &ListedRoute) -> Vec<String> {
    let mut lines = Vec::from_iter(route.except.iter().map(|except| format!("protected, except {except}")));
    lines.extend(route.reason.clone());
    if route.intended && route.access.known() != Some(RouteAccess::Protected) {
        lines.push("a tag says that this is intended".to_owned());
    }
    lines.extend(route.findings());
    lines.extend(route.plugins.iter().map(described));
    lines.extend(route.per_consumer.iter().map(|counts| format!("{}: {}", counts.name, counts.phrase())));
    lines.extend(route.inactive.iter().map(|plugin| format!("not in effect: {}", described(plugin))));
    lines.extend(route.note.clone());
    lines
}

fn described(plugin: &RoutePlugin) -> String {
    let mut text = format!("{} ({})", plugin.name, plugin.scope);
    text.extend(plugin.summary.iter().map(|summary| format!(": {summary}")));
    text.extend(plugin.condition.iter().map(|condition| format!("; only if {}", on_one_line(condition))));
    text.extend(plugin.remark.iter().map(|remark| format!("; {remark}")));
    text
}

/// Returns indented lines, with the label before the first.
fn block(label: &str, lines: &str, width: Option<usize>) -> String {
    let lines = wrapped(lines, width.map(|width| width.saturating_sub(INDENT)));
    let labels = std::iter::once(label).chain(std::iter::repeat(""));
    let mut text = String::new();
    for (label, line) in labels.zip(lines.lines()) {
        text += &format!("{label:<INDENT$}{}\n", line.trim_end());
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table() -> RouteTable {
        let document = json!({
            "total": 2, "open": 1,
            "data": [
                {
                    "name": "admin", "service": {"name": "site"}, "access": "protected",
                    "matches": {"protocols": ["https"], "hosts": ["a.test", "b.test"], "paths": ["/admin"]},
                    "plugins": [{"name": "acl", "scope": "route", "summary": "groups staff"}],
                    "per_consumer": [{"name": "quota", "consumers": 120, "groups": 1}],
                    "inactive": [{"name": "jwt", "scope": "global", "summary": "JWT", "remark": "it is disabled"}],
                },
                {
                    "name": "ho\u{1b}me", "access": "open", "reason": "no authentication applies",
                    "matches": {"protocols": ["http", "https"], "methods": ["GET"], "paths": ["/a\nOPEN\u{9b}"]},
                },
            ],
        });
        serde_json::from_value(document).unwrap()
    }

    #[test]
    fn a_route_has_a_line_for_each_protection_and_no_control_character() {
        let expected = "\
ACCESS     ROUTE  SERVICE  MATCHES
protected  admin  site     https  a.test, b.test  /admin
           - acl (route): groups staff
           - quota: separate instances for 120 consumers and 1 group
           - not in effect: jwt (global): JWT; it is disabled
OPEN       home   -        GET  /aOPEN
           - no authentication applies
1 of 2 routes is open.
";
        assert_eq!(format_table(&table(), None), expected);
        assert_eq!(format_table(&RouteTable::default(), None), "0 of 0 routes are open.\n");
    }

    #[test]
    fn a_narrow_terminal_gets_all_of_the_text_in_short_lines() {
        let letters = |text: String| text.split_whitespace().collect::<String>();
        for width in 12..80 {
            let text = format_table(&table(), Some(width));
            assert!(text.lines().all(|line| line.chars().count() <= width), "{text}");
            assert_eq!(letters(text), letters(format_table(&table(), None)));
        }
    }
}
