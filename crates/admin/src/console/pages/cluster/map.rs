//! The map of the cluster: a mark for each region, and lines from the region of this node to the others.

use maud::{Html, html};

use crate::console::assets::WORLD;
use crate::console::pages::cluster::places::{self, RegionPlace, WORLD_HEIGHT};
use crate::console::parts::{self, Tone, units};

/// Size of the map in the units of its coordinates.
const WIDTH: f64 = 1000.0;
const HEIGHT: f64 = 380.0;
/// Space between the outermost marks and the edges, for their labels.
const MARGIN: f64 = 60.0;
/// Greatest magnification of the world, at which its outlines still look right.
const ZOOM_MAX: f64 = 3.0;
/// Above this number of regions, marks are smaller and labels have only the name.
const DETAILED_MAX: usize = 10;
/// Width of a character of a label, and height of a line. They follow from the size of the font in the style sheet.
const CHARACTER_WIDTH: f64 = 6.6;
const LINE_HEIGHT: f64 = 13.0;

/// The nodes of one region together.
pub(super) struct RegionSummary<'a> {
    pub name: &'a str,
    pub nodes: u64,
    pub alive: u64,
    /// Requests per second; `None` until the nodes have reported them.
    pub rate: Option<f64>,
    /// The shortest round trip from this node to an alive one in the region.
    pub rtt_ms: Option<f64>,
    /// Whether this node is in the region.
    pub is_own: bool,
    /// What the map shows in place of these figures, unless the region is unreachable.
    pub label: Option<(Tone, String)>,
}

/// A region at its position on the map.
struct Mark<'a> {
    region: &'a RegionSummary<'a>,
    city: &'static str,
    x: f64,
    y: f64,
    radius: f64,
}

/// Left, top, right and bottom.
type Area = [f64; 4];

/// Returns the map, and below it the regions whose place is unknown. `caption` explains a map with several marks.
pub(super) fn render(regions: &[RegionSummary<'_>], caption: &str) -> Html {
    let found = regions.iter().map(|region| (region, places::find(region.name)));
    let placed: Vec<_> = found.clone().filter_map(|(region, place)| Some((region, place?))).collect();
    let unknown: Vec<_> = found.filter_map(|(region, place)| place.is_none().then_some(region)).collect();
    let [left, top, scale] = view(&placed);
    let is_detailed = placed.len() <= DETAILED_MAX;
    let marks = marks(&placed, [left, top, scale], is_detailed);
    let own = marks.iter().find(|mark| mark.region.is_own);
    let description =
        format!("Map of {}. The tables below have its figures.", units::counted(placed.len() as u64, "region"));
    html! {
        figure.map.crowded[!is_detailed].blank[marks.is_empty()] {
            svg viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } role="img" aria-label=(description) {
                image href=(WORLD.href) x=(short(left)) y=(short(top)) width=(short(scale)) height=(short(scale * WORLD_HEIGHT)) {}
                @if let Some(own) = own {
                    @for mark in marks.iter().filter(|mark| !mark.region.is_own) { (line(own, mark)) }
                }
                @for mark in &marks { (symbol(mark)) }
                (labels(&marks, is_detailed))
            }
            @if !unknown.is_empty() { (elsewhere(&unknown, marks.is_empty())) }
            figcaption {
                span { @if marks.len() > 1 { (caption) } }
                span { "Outlines: Natural Earth" }
            }
        }
    }
}

impl RegionSummary<'_> {
    fn tone(&self) -> Tone {
        match (self.alive, &self.label) {
            (0, _) => Tone::Bad,
            (_, Some((tone, _))) => *tone,
            (alive, None) if alive < self.nodes => Tone::Warn,
            _ => Tone::Good,
        }
    }

    /// Returns the figures of the region in a few words.
    fn figures(&self) -> String {
        if let Some((_, text)) = self.label.as_ref().filter(|_| self.alive > 0) {
            return text.clone();
        }
        let state = match self.tone() {
            Tone::Bad => return "unreachable".to_owned(),
            Tone::Warn => Some(format!("{} of {} alive", self.alive, self.nodes)),
            Tone::Good | Tone::Neutral => None,
        };
        let distance = if self.is_own { Some("this node".to_owned()) } else { self.rtt_ms.map(units::millis) };
        [state, self.rate.map(units::rate), distance].into_iter().flatten().collect::<Vec<_>>().join(" · ")
    }
}

/// Returns left, top and width of the picture of the world, such that the regions fill the map.
fn view(placed: &[(&RegionSummary<'_>, RegionPlace)]) -> [f64; 3] {
    let extent = |axis: fn(&RegionPlace) -> f64, middle: f64| {
        let values = || placed.iter().map(|(_, place)| axis(place));
        let low = values().reduce(f64::min).unwrap_or(middle);
        let high = values().reduce(f64::max).unwrap_or(middle);
        (low.midpoint(high), high - low)
    };
    let (x, width) = extent(|place| place.x, 0.5);
    let (y, height) = extent(|place| place.y, WORLD_HEIGHT / 2.0);
    let fitting = ((WIDTH - 4.0 * MARGIN) / width).min((HEIGHT - 2.0 * MARGIN) / height);
    let scale = if placed.len() > 1 { fitting.clamp(WIDTH, WIDTH * ZOOM_MAX) } else { WIDTH };
    let y = if placed.len() > 1 { y } else { y.midpoint(WORLD_HEIGHT / 2.0) };
    let left = (WIDTH / 2.0 - x * scale).clamp(WIDTH - scale, 0.0);
    [left, (HEIGHT / 2.0 - y * scale).clamp(HEIGHT - scale * WORLD_HEIGHT, 0.0), scale]
}

/// Returns the marks. Their area grows with the traffic.
fn marks<'a>(
    placed: &[(&'a RegionSummary<'a>, RegionPlace)],
    [left, top, scale]: [f64; 3],
    is_detailed: bool,
) -> Vec<Mark<'a>> {
    let (least, most) = if is_detailed { (7.0, 20.0) } else { (3.5, 10.0) };
    let busiest = placed.iter().filter_map(|(region, _)| region.rate).fold(f64::MIN_POSITIVE, f64::max);
    let mark = |&(region, RegionPlace { city, x, y }): &(&'a RegionSummary<'a>, RegionPlace)| {
        let radius = least + (most - least) * (region.rate.unwrap_or_default() / busiest).sqrt();
        Mark { region, city, x: left + x * scale, y: top + y * scale, radius }
    };
    placed.iter().map(mark).collect()
}

/// Returns an arc between two marks. It is dashed if the region is unreachable.
fn line(from: &Mark<'_>, to: &Mark<'_>) -> Html {
    let across = to.x - from.x;
    let down = to.y - from.y;
    let bend = 0.18 * across.signum();
    let x = from.x.midpoint(to.x) + down * bend;
    let y = from.y.midpoint(to.y) - across * bend;
    let path = format!("M{:.0} {:.0}Q{x:.0} {y:.0} {:.0} {:.0}", from.x, from.y, to.x, to.y);
    html! { path.link.lost[to.region.alive == 0] d=(path) {} }
}

/// Returns a dot for a region whose nodes are alive, a triangle if some are not, and a cross if none is.
fn symbol(Mark { region, city, x, y, radius }: &Mark<'_>) -> Html {
    html! {
        g.mark.(region.tone().class()).own[region.is_own] transform=(format!("translate({x:.0} {y:.0})")) {
            title { (parts::visible(region.name)) ", " (city) ": " (units::counted(region.nodes, "node")) " · " (region.figures()) }
            @match region.tone() {
                Tone::Bad => { circle.halo r="9" {} path.cross d="M-4-4 4 4M4-4-4 4" {} }
                Tone::Warn => { circle.halo r=(short(radius.max(9.0))) {} path.dot d="M0-6 5.5 4h-11z" {} }
                Tone::Good | Tone::Neutral => { circle.halo r=(short(*radius)) {} circle.dot r="3.5" {} }
            }
        }
    }
}

/// Puts the label of each mark where it covers the least of other marks and labels.
fn labels(marks: &[Mark<'_>], is_detailed: bool) -> Html {
    let mut taken: Vec<Area> =
        marks.iter().map(|mark| [mark.x - 5.0, mark.y - 5.0, mark.x + 5.0, mark.y + 5.0]).collect();
    let mut label = |mark: &Mark<'_>| {
        let figures = is_detailed.then(|| mark.region.figures()).filter(|figures| !figures.is_empty());
        let characters = mark.region.name.len().max(figures.as_ref().map_or(0, |figures| figures.chars().count() - 1));
        let size = (characters as f64 * CHARACTER_WIDTH, LINE_HEIGHT * if figures.is_some() { 2.0 } else { 1.0 });
        let gap = if is_detailed { mark.radius.max(9.0) + 4.0 } else { 7.0 };
        let (area, anchor) = free_area((mark.x, mark.y), gap, size, &taken);
        taken.push(area);
        let x = match anchor {
            "start" => area[0],
            "end" => area[2],
            _ => area[0].midpoint(area[2]),
        };
        html! {
            text x=(short(x)) y=(short(area[1] + LINE_HEIGHT - 3.0)) text-anchor=(anchor) {
                (mark.region.name)
                @if let Some(figures) = figures { tspan x=(short(x)) dy="1.2em" { (figures) } }
            }
        }
    };
    html! { @for mark in marks { (label(mark)) } }
}

/// Returns the best area of this size around a point, and the side of it at which the text is aligned.
fn free_area((x, y): (f64, f64), gap: f64, (width, height): (f64, f64), taken: &[Area]) -> (Area, &'static str) {
    let left = x - gap - width;
    let centre = x - width / 2.0;
    let right = x + gap;
    let above = y - gap - height;
    let middle = y - height / 2.0;
    let below = y + gap;
    let nearer = gap / 2.0;
    let corners = [
        (centre, below, "middle"),
        (right, middle, "start"),
        (left, middle, "end"),
        (centre, above, "middle"),
        (right - nearer, below - nearer, "start"),
        (left + nearer, below - nearer, "end"),
        (right - nearer, above + nearer, "start"),
        (left + nearer, above + nearer, "end"),
    ];
    let areas = corners.map(|(left, top, anchor)| ([left, top, left + width, top + height], anchor));
    let cost = |area: &Area| {
        let outside = width * height - overlap(area, &[0.0, 0.0, WIDTH, HEIGHT]);
        (outside + taken.iter().map(|other| overlap(area, other)).sum::<f64>()).round() as u64
    };
    areas.into_iter().min_by_key(|(area, _)| cost(area)).unwrap_or(areas[0])
}

fn overlap(one: &Area, other: &Area) -> f64 {
    let along = |axis: usize| (one[axis + 2].min(other[axis + 2]) - one[axis].max(other[axis])).max(0.0);
    along(0) * along(1)
}

/// Returns the row of the regions that are not on the map.
fn elsewhere(regions: &[&RegionSummary<'_>], is_map_blank: bool) -> Html {
    html! {
        div.elsewhere {
            span.hint { "Not on the map" }
            @for region in regions {
                span.badge.(region.tone().class()) { strong { (parts::name(region.name)) } (region.figures()) }
            }
            @if is_map_blank {
                span.hint { "Set " code { "region" } " to a name such as " code { "fra" } " or " code { "us-east-1" } " to place a node." }
            }
        }
    }
}

fn short(coordinate: f64) -> String {
    format!("{coordinate:.0}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn region(name: &str) -> RegionSummary<'_> {
        RegionSummary { name, nodes: 1, alive: 1, rate: Some(1.0), rtt_ms: None, is_own: false, label: None }
    }

    #[test]
    fn all_marks_are_within_the_map() {
        for names in ["syd", "hel", "sea", "ams cdg fra", "fra fra1", "iad fra syd", "hel mel sea eze", "sin syd nrt"] {
            let regions: Vec<_> = names.split(' ').map(region).collect();
            let placed: Vec<_> =
                regions.iter().filter_map(|region| Some((region, places::find(region.name)?))).collect();
            assert_eq!(placed.len(), regions.len());
            for Mark { x, y, radius, .. } in marks(&placed, view(&placed), true) {
                assert!((radius..WIDTH - radius).contains(&x) && (radius..HEIGHT - radius).contains(&y), "{names}");
            }
        }
    }

    #[test]
    fn label_avoids_other_labels_and_the_edges() {
        let (first, _) = free_area((100.0, 100.0), 5.0, (40.0, 10.0), &[]);
        let (second, _) = free_area((102.0, 100.0), 5.0, (40.0, 10.0), &[first]);
        assert_eq!(overlap(&first, &second), 0.0);
        assert_eq!(free_area((WIDTH - 3.0, 100.0), 5.0, (40.0, 10.0), &[]).1, "end");
    }
}
