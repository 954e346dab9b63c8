//! `tidegate top`: shows the rates, errors and latencies of all nodes by route and region.

mod screen;

use std::io;
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use http::StatusCode;
use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event};
use serde_json::Value;
use tidegate_admin::answers::traffic::TrafficReport;
use tidegate_admin_http::reply::ListPage;
use tidegate_base::order::Order;
use tokio::sync::mpsc;

use crate::cli::arguments::GlobalOptions;
use crate::cli::arguments::traffic::TopOptions;
use crate::cli::client::{NodeClient, NodeResponse};
use crate::cli::selected_node::SelectedNode;
use crate::cli::terminal::{is_terminal, print};
use crate::cli::top::screen::TrafficScreen;
use crate::cli::traffic_table::{self, SortColumn};
use crate::node::process::signals::Signals;

/// Pause between two updates of the screen.
const UPDATE_INTERVAL: Duration = Duration::from_secs(1);
/// Number of the busiest routes that are fetched and sorted; the largest page of the Admin API.
const ROUTES_MAX: &str = "1000";
/// Number of keys that can wait for the screen. The reader waits when there are more.
const EVENTS_MAX: usize = 64;

/// Updates the screen until the user quits. Prints one table with `--once`, or if the output is not a terminal.
pub(crate) async fn run(global: &GlobalOptions, options: &TopOptions) -> Result<(), String> {
    let node = SelectedNode::new(global, &options.remote)?;
    let admin = node.admin()?;
    let response = fetch(admin, options).await?;
    if options.json {
        print(&sorted_json(&response, options.sort)?);
        return Ok(());
    }

    let mut report = response.read()?;
    if options.once || !is_terminal() {
        traffic_table::sort(&mut report, options.sort, false);
        print(&traffic_table::format_plain(&report));
        return Ok(());
    }

    let updates = stream::repeat(()).then(|()| async move {
        tokio::time::sleep(UPDATE_INTERVAL).await;
        fetch(admin, options).await?.read()
    });
    let shown = show(TrafficScreen::new(report, options.sort), updates).await;
    shown.map_err(|error| format!("cannot use the terminal: {error}: use --once"))
}

async fn fetch(admin: &NodeClient, options: &TopOptions) -> Result<NodeResponse, String> {
    let mut arguments = vec![("window", options.window.as_str()), ("size", ROUTES_MAX)];
    arguments.extend(options.route.as_deref().map(|route| ("route", route)));
    let response = admin.get("/cluster/traffic", &arguments).await?;
    match &options.route {
        Some(route) if response.status == StatusCode::NOT_FOUND => Err(format!("there is no route '{route}'")),
        _ => Ok(response),
    }
}

/// Returns the JSON of the response with sorted routes.
fn sorted_json(response: &NodeResponse, column: SortColumn) -> Result<String, String> {
    let report: TrafficReport = response.read()?;
    let as_sent: ListPage<Value> = response.read()?;

    let mut routes: Vec<_> = report.data.iter().zip(as_sent.data).collect();
    routes.order_by(|(one, _), (other, _)| column.compare(one, other));
    response.json_with("data", routes.into_iter().map(|(_, as_sent)| as_sent).collect())
}

/// Takes over the terminal until a key or a signal ends the program.
async fn show(mut screen: TrafficScreen, updates: impl Stream<Item = Result<TrafficReport, String>>) -> io::Result<()> {
    let mut signals = Signals::listen()?;
    let mut terminal = FullScreen::enter()?;
    let mut events = read_events()?;
    let mut updates = std::pin::pin!(updates);
    loop {
        terminal.draw(&mut screen)?;
        tokio::select! {
            _ = signals.next() => return Ok(()),
            Some(update) = updates.next() => screen.update(update),
            event = events.recv() => {
                let event = event.unwrap_or_else(|| Err(io::ErrorKind::UnexpectedEof.into()))?;
                if event.as_key_press_event().is_some_and(|key| !screen.press(key)) {
                    return Ok(());
                }
            }
        }
    }
}

/// Reads keys and changes of the size on a thread, which ends with the process. Not in the loop that draws, because a
/// read from a terminal that was closed never returns.
fn read_events() -> io::Result<mpsc::Receiver<io::Result<Event>>> {
    let (sender, receiver) = mpsc::channel(EVENTS_MAX);
    let read = move || while sender.blocking_send(event::read()).is_ok() {};
    std::thread::Builder::new().name("keys".to_owned()).spawn(read)?;
    Ok(receiver)
}

/// The terminal in raw mode on its alternate screen. Dropping the value restores the terminal.
struct FullScreen(Option<DefaultTerminal>);

impl FullScreen {
    fn enter() -> io::Result<Self> {
        // Exists first, so that a partial initialization is undone.
        let mut entered = Self(None);
        entered.0 = Some(ratatui::try_init()?);
        Ok(entered)
    }

    fn draw(&mut self, screen: &mut TrafficScreen) -> io::Result<()> {
        self.0.as_mut().map_or(Ok(()), |terminal| terminal.draw(|frame| screen.draw(frame)).map(drop))
    }
}

impl Drop for FullScreen {
    fn drop(&mut self) {
        let _ = ratatui::try_restore();
        // If the terminal was closed, ratatui's destructor would report that on stderr, and panic.
        if self.0.as_mut().is_some_and(|terminal| terminal.show_cursor().is_err()) {
            std::mem::forget(self.0.take());
        }
    }
}
