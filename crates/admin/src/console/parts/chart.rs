//! Charts and bars. They are SVG, because the content security policy permits no inline styles.

use maud::{Html, html};

use crate::answers::timeline::{StatusCounts, TimelineReport};
use crate::console::parts;
use crate::console::parts::units::{self, part};

/// Maximum number of columns of a chart; more would be thinner than a pixel on a phone.
const COLUMNS_MAX: usize = 60;
/// Length of the shortest period that a chart shows, in seconds.
const PERIOD_MIN_S: u64 = 60;

/// One of the stacked parts of a column.
pub(crate) struct ChartLayer {
    /// The words after a number of requests, such as `served`.
    pub name: &'static str,
    /// The class that gives it a colour.
    pub class: &'static str,
    /// Returns its number of requests in a step of `GET /cluster/traffic/timeline`.
    pub count: fn(&StatusCounts) -> u64,
}

/// Returns the rates of a timeline as stacked columns. The time before the nodes started is left out.
pub(crate) fn timeline(label: &str, timeline: &TimelineReport, layers: &[ChartLayer]) -> Html {
    let steps = &timeline.steps;
    let step_s = timeline.step_s.max(1);
    let shown = (timeline.recorded_s.max(PERIOD_MIN_S).div_ceil(step_s) as usize).min(steps.len());
    let joined = shown.div_ceil(COLUMNS_MAX).max(1);
    let column_s = step_s * joined as u64;
    let rates = |steps: &[StatusCounts]| -> Vec<f64> {
        layers.iter().map(|layer| part(steps.iter().map(layer.count).sum(), column_s)).collect()
    };
    let columns: Vec<Vec<f64>> = steps.rchunks(joined).take(shown.div_ceil(joined)).map(rates).rev().collect();
    let top = round_up(columns.iter().map(|rates| rates.iter().sum()).fold(0.0, f64::max));
    let times = [2, 1, 0].map(|halves| timeline.end.saturating_sub(column_s * columns.len() as u64 * halves / 2));
    html! {
        figure.chart {
            div.scale aria-hidden="true" { @for rate in [top, top / 2.0, 0.0] { span { (units::rate(rate)) } } }
            svg viewBox={ "0 0 " (columns.len() * 10) " 100" } preserveAspectRatio="none" role="img" aria-label=(label) {
                @for (at, rates) in columns.iter().enumerate() { (column(at, rates, layers, top)) }
            }
            div.times { @for time_s in times { (parts::time(time_s * 1000)) } }
            figcaption.legend {
                @for layer in layers {
                    span.(layer.class) { strong { (units::count((layer.count)(&timeline.total))) } " " (layer.name) }
                }
            }
        }
    }
}

/// Returns one column for each amount, with its name. `unit` is the word after an amount.
pub(crate) fn amounts(label: &str, unit: &str, amounts: &[(String, u64)]) -> Html {
    let top = round_up(amounts.iter().map(|(_, amount)| *amount).fold(2, u64::max) as f64);
    let last = amounts.len().saturating_sub(1);
    let total = amounts.iter().map(|(_, amount)| amount).sum();
    html! {
        figure.chart {
            div.scale aria-hidden="true" { @for amount in [top, top / 2.0, 0.0] { span { (units::count(amount as u64)) } } }
            svg viewBox={ "0 0 " (amounts.len() * 10) " 100" } preserveAspectRatio="none" role="img" aria-label=(label) {
                @for (at, (name, amount)) in amounts.iter().enumerate().filter(|(_, (_, amount))| *amount > 0) {
                    @let height = (*amount as f64 / top * 100.0).max(0.8);
                    g {
                        title { (name) ": " (units::count(*amount)) " " (unit) }
                        rect.accent x=(at * 10 + 1) y=(format!("{:.1}", 100.0 - height)) width="8" height=(format!("{height:.1}")) {}
                    }
                }
            }
            div.times { @for (name, _) in [0, last / 2, last].into_iter().filter_map(|at| amounts.get(at)) { span { (name) } } }
            figcaption.legend { span.accent { strong { (units::count(total)) } " " (unit) } }
        }
    }
}

/// Returns a bar whose pieces are parts of its whole length, from 0 to 1, each with the class of its colour. The figures
/// must also stand beside it.
pub(crate) fn bar<'a>(pieces: impl IntoIterator<Item = (f64, &'a str)>) -> Html {
    let placed = pieces.into_iter().scan(0.0, |end: &mut f64, (length, class)| {
        let start = std::mem::replace(end, (*end + length).min(1.0));
        Some((start * 100.0, (*end - start) * 100.0, class))
    });
    html! {
        svg.bar aria-hidden="true" {
            @for (start, length, class) in placed.filter(|(_, length, _)| *length > 0.0) {
                rect.(class) x=(format!("{start:.1}%")) width=(format!("{:.1}%", length.max(0.6))) height="100%" {}
            }
        }
    }
}

fn column(at: usize, rates: &[f64], layers: &[ChartLayer], top: f64) -> Html {
    let present = || rates.iter().zip(layers).filter(|(rate, _)| **rate > 0.0);
    let stacked = present().scan(100.0, |y: &mut f64, (rate, layer)| {
        let height = (rate / top * 100.0).max(0.8);
        *y -= height;
        Some((*y, height, layer.class))
    });
    let title: Vec<_> = present().map(|(rate, layer)| format!("{} {}", units::rate(*rate), layer.name)).collect();
    html! {
        @if !title.is_empty() {
            g {
                title { (title.join("\n")) }
                @for (y, height, class) in stacked {
                    rect.(class) x=(at * 10 + 1) y=(format!("{y:.1}")) width="8" height=(format!("{height:.1}")) {}
                }
            }
        }
    }
}

/// Returns the next number whose half is round, too, and at least 1.
fn round_up(number: f64) -> f64 {
    let power = 10_f64.powf(number.max(1.0).log10().floor());
    let candidates = [10.0, 12.0, 16.0, 20.0, 30.0, 40.0, 60.0, 80.0].map(|tenths| tenths * power / 10.0);
    candidates.into_iter().find(|round| *round >= number).unwrap_or(10.0 * power)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scale_ends_at_a_round_number() {
        assert_eq!([0.0, 0.3, 1.0, 4.2, 8.5, 10.0, 1_250.0].map(round_up), [1.0, 1.0, 1.0, 6.0, 10.0, 10.0, 1_600.0]);
    }

    #[test]
    fn pieces_of_a_bar_end_with_it() {
        let bar = bar([(0.75, "a"), (0.0, "b"), (0.5, "c"), (0.5, "d")]).into_string();
        assert_eq!(bar.matches("<rect").count(), 2);
        assert!(bar.contains(r#"class="c" x="75.0%" width="25.0%""#), "{bar}");
    }
}
