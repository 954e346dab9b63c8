//! The screen of `tidegate top`: its state, the effect of keys, and the drawing.

use ratatui::Frame;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use ratatui::layout::{Constraint, Layout};
use ratatui::style::{Style, Stylize};
use ratatui::text::Line;
use ratatui::widgets::{Row, Table};
use tidegate_admin::answers::traffic::TrafficReport;

use crate::cli::terminal::shortened;
use crate::cli::traffic_table::{self, COLUMNS, SortColumn};

/// Width of a column with figures.
const FIGURE_WIDTH: u16 = 7;
/// Maximum width of the column with the regions.
const REGION_WIDTH_MAX: u16 = 14;
/// Width below which the column with the routes does not shrink; the last columns are left out instead.
const ROUTE_WIDTH_MIN: u16 = 12;
const KEYS: &str = "q quit   ←/→ sort column   r reverse   ↑/↓ PgUp/PgDn scroll";

/// What the screen shows.
pub(crate) struct TrafficScreen {
    /// The latest response of `GET /cluster/traffic`.
    report: TrafficReport,
    /// Why the latest update failed.
    failure: Option<String>,
    column: SortColumn,
    is_reversed: bool,
    /// Number of rows above the first visible one.
    scrolled: usize,
    /// Number of rows that fitted when the screen was last drawn.
    page: usize,
}

impl TrafficScreen {
    pub(crate) fn new(report: TrafficReport, column: SortColumn) -> Self {
        Self { report, failure: None, column, is_reversed: false, scrolled: 0, page: 1 }
    }

    /// Takes the result of an update. After a failure, the last figures stay.
    pub(crate) fn update(&mut self, result: Result<TrafficReport, String>) {
        self.failure = result.map(|report| self.report = report).err();
    }

    /// Applies a key. Returns `false` if it ends the program.
    pub(crate) fn press(&mut self, key: KeyEvent) -> bool {
        match key.code {
            KeyCode::Char('q' | 'Q') | KeyCode::Esc => return false,
            KeyCode::Char('c') if key.modifiers.contains(KeyModifiers::CONTROL) => return false,
            KeyCode::Left | KeyCode::Right => {
                self.column = self.column.neighbour(key.code == KeyCode::Right);
                self.is_reversed = false;
                self.scrolled = 0;
            }
            KeyCode::Char('r') => self.is_reversed = !self.is_reversed,
            KeyCode::Up => self.scrolled = self.scrolled.saturating_sub(1),
            KeyCode::Down => self.scrolled += 1,
            KeyCode::PageUp => self.scrolled = self.scrolled.saturating_sub(self.page),
            KeyCode::PageDown => self.scrolled += self.page,
            _ => {}
        }
        true
    }

    pub(crate) fn draw(&mut self, frame: &mut Frame<'_>) {
        let heights = [Constraint::Length(1), Constraint::Fill(1), Constraint::Length(1)];
        let [top, middle, bottom] = Layout::vertical(heights).areas(frame.area());
        traffic_table::sort(&mut self.report, self.column, self.is_reversed);
        let rows = traffic_table::rows(&self.report.data);
        self.page = usize::from(middle.height.saturating_sub(1));
        self.scrolled = self.scrolled.min(rows.len().saturating_sub(self.page));
        let widths = widths(&rows, middle.width);
        let header = COLUMNS.iter().enumerate().take(widths.len()).map(|(column, title)| {
            let is_ascending = (self.column == SortColumn::Route) != self.is_reversed;
            let mark = if is_ascending { "▲" } else { "▼" };
            aligned(column, format!("{title}{}", if column == self.column as usize { mark } else { "" }))
        });
        let visible = rows.iter().skip(self.scrolled).take(self.page).map(|cells| row(cells, &widths));
        let table = Table::new(visible, widths.iter().copied().map(Constraint::Length));
        frame.render_widget(self.summary(rows.len()), top);
        frame.render_widget(table.header(Row::new(header).style(Style::new().reversed())), middle);
        frame.render_widget(Line::from(KEYS).dim(), bottom);
    }

    /// Returns the first line: what is wrong, or else the period, the total rate and the visible rows.
    fn summary(&self, rows: usize) -> Line<'static> {
        if let Some(failure) = &self.failure {
            return Line::from(format!("not updated: {}", failure.lines().next().unwrap_or_default())).red();
        }
        let window_s = self.report.window_s;
        let rate: f64 = self.report.data.iter().map(|route| route.figures.requests_per_s).sum();
        let mut text = match rows {
            0 => format!("no requests in the last {window_s} s"),
            _ => format!("{rate:.1} requests/s in the last {window_s} s"),
        };
        if rows > self.page {
            text += &format!(", rows {}-{} of {rows}", self.scrolled + 1, self.scrolled + self.page);
        }
        match traffic_table::missing(&self.report) {
            Some(missing) => Line::from(format!("{text}, {missing}")).yellow(),
            None => Line::from(text).bold(),
        }
    }
}

/// Returns the widths of the columns that fit the screen, with one space between them.
fn widths(rows: &[[String; 8]], screen: u16) -> Vec<u16> {
    let longest = |column: usize| {
        let chars = rows.iter().map(|row| row[column].chars().count()).fold(COLUMNS[column].len(), usize::max);
        u16::try_from(chars).unwrap_or(u16::MAX)
    };
    let region = longest(1).min(REGION_WIDTH_MAX);
    let room = screen.saturating_sub(region + 1);
    let figures = (room.saturating_sub(ROUTE_WIDTH_MIN) / (FIGURE_WIDTH + 1)).min(6);
    let route = (room - figures * (FIGURE_WIDTH + 1)).min(longest(0).max(ROUTE_WIDTH_MIN));
    [route, region].into_iter().chain(std::iter::repeat_n(FIGURE_WIDTH, figures.into())).collect()
}

/// Returns a row whose rates of errors have a colour, unless they are zero.
fn row(cells: &[String; 8], widths: &[u16]) -> Row<'static> {
    Row::new(cells.iter().zip(widths).enumerate().map(|(column, (cell, width))| {
        let line = aligned(column, shortened(cell, usize::from(*width)));
        match (column, cell.as_str()) {
            (_, "0.0" | "-") => line,
            _ if column == SortColumn::ClientErrors as usize => line.yellow(),
            _ if column == SortColumn::ServerErrors as usize => line.red(),
            _ => line,
        }
    }))
}

/// Aligns names to the left and figures to the right.
fn aligned(column: usize, text: String) -> Line<'static> {
    if column < SortColumn::Requests as usize { Line::from(text) } else { Line::from(text).right_aligned() }
}

#[cfg(test)]
mod tests {
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;
    use serde_json::json;

    use super::*;

    /// Returns a screen with 40 routes. A route with a greater number has more requests and a lower latency.
    fn screen() -> TrafficScreen {
        let route = |number: u32| {
            json!({ "route": { "name": format!("r{number:02}-{}", "long".repeat(10)) }, "regions": [{ "region": "fra" }],
                "requests_per_s": number * 10_000, "client_errors_per_s": 0, "server_errors_per_s": 1.5,
                "p50_ms": 1, "p95_ms": null, "p99_ms": 100 - number })
        };
        let report = json!({ "window_s": 10, "data": Vec::from_iter((1..=40).map(route)) });
        TrafficScreen::new(serde_json::from_value(report).unwrap(), SortColumn::Requests)
    }

    fn lines(screen: &mut TrafficScreen, width: u16, height: u16) -> Vec<String> {
        let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
        terminal.draw(|frame| screen.draw(frame)).unwrap();
        let buffer = terminal.backend().buffer();
        let line = |y| (0..width).map(|x| buffer[(x, y)].symbol()).collect::<String>().trim_end().to_owned();
        (0..height).map(line).collect()
    }

    #[test]
    fn all_columns_and_the_keys_fit_80_by_24() {
        let lines = lines(&mut screen(), 80, 24);
        assert_eq!(lines[0], "8200000.0 requests/s in the last 10 s, rows 1-21 of 40");
        assert_eq!(lines[1], "ROUTE                     REGION  REQ/S▼   4XX/S   5XX/S  P50 MS  P95 MS  P99 MS");
        assert_eq!(lines[2], "r40-longlonglonglonglong… fra     400000     0.0     1.5     1.0       -    60.0");
        assert_eq!(lines[23], KEYS);
    }

    #[test]
    fn small_screens_lose_the_last_columns() {
        assert_eq!(lines(&mut screen(), 40, 5)[2], "r40-longlonglong… fra     400000     0.0");
        for (width, height) in [(0, 0), (1, 1), (5, 2), (20, 3)] {
            assert_eq!(lines(&mut screen(), width, height).len(), usize::from(height));
        }
    }

    #[test]
    fn keys_sort_scroll_and_quit() {
        let mut screen = screen();
        let mut check = |key: KeyCode, first_route: &str| {
            assert!(screen.press(key.into()));
            let lines = lines(&mut screen, 80, 24);
            assert!(lines[2].starts_with(first_route), "{key:?}: {lines:#?}");
        };
        check(KeyCode::Down, "r39");
        check(KeyCode::PageDown, "r21");
        check(KeyCode::Up, "r22");
        check(KeyCode::Left, "r01");
        check(KeyCode::Char('r'), "r40");
        check(KeyCode::Left, "r01");
        assert!(lines(&mut screen, 80, 24)[1].ends_with("P99 MS▼"));
        assert!(!screen.press(KeyCode::Char('q').into()));
        assert!(!screen.press(KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL)));
    }

    #[test]
    fn a_failed_update_is_shown_above_the_last_figures() {
        let mut screen = screen();
        screen.update(Err("timeout".to_owned()));
        let shown = lines(&mut screen, 80, 24);
        assert!(shown[0] == "not updated: timeout" && shown[2].starts_with("r40"), "{shown:#?}");
        screen.update(Ok(serde_json::from_value(json!({ "window_s": 10, "data": [], "missing": ["b"] })).unwrap()));
        assert_eq!(lines(&mut screen, 80, 24)[0], "no requests in the last 10 s, without b: no answer");
    }
}
