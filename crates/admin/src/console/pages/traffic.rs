//! The traffic pages: all routes in a ranking, and one route with its latencies and statuses.

use futures_util::future::try_join;
use http::StatusCode;
use maud::{Html, html};
use tidegate_admin_http::query::link;
use tidegate_base::order::Order;

use crate::answers::timeline::{LatencyBucket, StatusCounts, TimelineReport};
use crate::answers::traffic::{RegionRow, RouteRow, TrafficFigures, TrafficReport};
use crate::console::page::{Outcome, Page, Section};
use crate::console::parts::chart::{self, ChartLayer};
use crate::console::parts::units::{self, or_unknown, part};
use crate::console::parts::{self, segment};
use crate::console::visit::Visit;

const PATH: &str = "/console/traffic";
/// Number of routes in the ranking.
const ROUTES_MAX: usize = 50;
/// The choices of the arguments `window` and `sort` with their names. The last and the first are the defaults.
const WINDOWS: [(&str, &str); 3] = [("60", "1 min"), ("300", "5 min"), ("900", "15 min")];
const ORDERS: [(&str, &str); 4] = [("requests", "Rate"), ("errors", "Errors"), ("p50", "p50"), ("p99", "p99")];

const LAYERS: [ChartLayer; 3] = [
    ChartLayer { name: "served", class: "accent", count: served },
    ChartLayer { name: "with status 4xx", class: "warn", count: |step| step.client_errors },
    ChartLayer { name: "with status 5xx", class: "bad", count: |step| step.server_errors },
];

/// The arguments of both pages.
#[derive(Clone, Copy)]
struct Selection<'a> {
    window: &'a str,
    sort: &'a str,
    region: Option<&'a str>,
}

pub(crate) async fn list(visit: &Visit) -> Outcome {
    let selection = Selection::of(visit);
    let routes = format!("{}&size={ROUTES_MAX}", selection.link("/cluster/traffic"));
    let timeline = Selection { sort: ORDERS[0].0, ..selection }.link("/cluster/traffic/timeline");
    let (routes, timeline) =
        try_join(visit.shared::<TrafficReport>(&routes), visit.shared::<TimelineReport>(&timeline)).await?;
    let orders = ORDERS.map(|(sort, name)| (name, Selection { sort, ..selection }.link(PATH), sort == selection.sort));
    let content = html! {
        div #traffic .stack data-live {
            (overview(&timeline))
            section #routes .card {
                div.row.apart { h2 { "Routes" } (parts::tabs("Rank the routes by", &orders)) }
                (ranking(&routes.data, &timeline, selection))
            }
        }
    };
    let actions = html! { (region_form(visit, selection)) (selection.window_tabs(PATH)) };
    Ok(Page::new(Section::Traffic, "Traffic", content).actions(actions).live())
}

pub(crate) async fn show(visit: &Visit, key: &str) -> Outcome {
    let selection = Selection { sort: ORDERS[0].0, ..Selection::of(visit) };
    let [routes, timeline] = ["/cluster/traffic", "/cluster/traffic/timeline"]
        .map(|path| format!("{}&route={}", selection.link(path), segment(key)));
    let (routes, timeline) =
        try_join(visit.shared::<TrafficReport>(&routes), visit.shared::<TimelineReport>(&timeline)).await?;
    let traffic = routes.data.first();
    let entity = visit.document(&format!("/routes/{}", segment(key))).await;
    // The traffic of a deleted route is still shown.
    let entity = if traffic.is_none() { Some(entity?) } else { entity.ok() };
    let content = html! {
        div #traffic .stack data-live {
            (overview(&timeline))
            @if let Some(traffic) = traffic {
                div #distributions .columns {
                    (parts::card("Latency", latencies(&timeline)))
                    (parts::card("Statuses", statuses(&timeline)))
                }
                section #regions .card { h2 { "Regions" } (regions(traffic, &timeline)) }
            }
        }
    };
    let actions =
        html! { (region_form(visit, selection)) (selection.window_tabs(&format!("{PATH}/{}", segment(key)))) };
    let links = html! {
        @if let Some(id) = entity.as_ref().and_then(|route| route["id"].as_str()) {
            "See its " a href={ "/console/requests?route=" (id) } { "live requests" } ", its "
            a href={ "/console/requests/failures?route=" (id) } { "last failures" } " or its "
            a href={ "/console/config/routes/" (id) } { "configuration" } "."
        } @else {
            "This route was deleted."
        }
    };
    let name = entity.as_ref().and_then(|route| route["name"].as_str()).unwrap_or(key);
    let page = Page::new(Section::Traffic, name, content).parent("Traffic", &selection.link(PATH));
    Ok(page.lead(links).actions(actions).live())
}

impl<'a> Selection<'a> {
    fn of(visit: &'a Visit) -> Self {
        let window = visit.argument("window").unwrap_or(WINDOWS[2].0);
        Self { window, sort: visit.argument("sort").unwrap_or(ORDERS[0].0), region: visit.argument("region") }
    }

    fn link(self, path: &str) -> String {
        let sort = Some(self.sort).filter(|sort| *sort != ORDERS[0].0);
        link(path, &[("window", Some(self.window)), ("sort", sort), ("region", self.region)])
    }

    fn window_tabs(self, path: &str) -> Html {
        let tab = |(window, name)| (name, Self { window, ..self }.link(path), window == self.window);
        parts::tabs("Period", &WINDOWS.map(tab))
    }
}

/// Returns the choice of a region, if there is one to make.
fn region_form(visit: &Visit, selection: Selection<'_>) -> Html {
    let members = visit.handles().cluster.view().nodes;
    let mut regions: Vec<&str> = members.iter().map(|member| member.region.as_str()).chain(selection.region).collect();
    regions.sort_unstable();
    regions.dedup();
    html! {
        @if regions.len() > 1 {
            form.row data-autosubmit {
                input type="hidden" name="window" value=(selection.window);
                input type="hidden" name="sort" value=(selection.sort);
                select.small name="region" aria-label="Region" {
                    option value="" { "All regions" }
                    @for region in regions {
                        option value=(region) selected[selection.region == Some(region)] { (parts::visible(region)) }
                    }
                }
                noscript { button.small { "Show" } }
            }
        }
    }
}

/// Returns the totals of a timeline, and its chart.
fn overview(timeline: &TimelineReport) -> Html {
    let (StatusCounts { requests, client_errors, server_errors, .. }, recorded_s) =
        (timeline.total, timeline.recorded_s);
    let errors =
        |label, count| parts::stat(label, units::percent(part(count, requests)), units::counted(count, "response"));
    let period = format!("{} in {}", units::count(requests), units::span(recorded_s));
    html! {
        (parts::missing_nodes(&timeline.missing))
        div #figures .stats {
            (parts::stat("Requests", units::rate(part(requests, recorded_s)), period))
            (errors("Status 4xx", client_errors))
            (errors("Status 5xx", server_errors))
            (parts::stat("Latency, p99", latency(timeline.p99_ms), format!("Median {}", latency(timeline.p50_ms))))
        }
        section #course .card {
            h2 { "Requests per second" }
            (chart::timeline("Requests per second over time", timeline, &LAYERS))
        }
    }
}

fn ranking(routes: &[RouteRow], timeline: &TimelineReport, selection: Selection<'_>) -> Html {
    if routes.is_empty() {
        let next_step = html! {
            "Send a request to the proxy, or " a href="/console/config/routes" { "look at the routes" } "."
        };
        return parts::empty("No requests in this period", next_step);
    }
    let busiest = routes.iter().map(|row| row.figures.requests).max().unwrap_or_default();
    let rows = html! {
        @for row in routes {
            tr id={ "route-" @if let Some(route) = &row.route { (route.id) } @else { "none" } } {
                th scope="row" {
                    @if let Some(route) = &row.route {
                        a href=(selection.link(&format!("{PATH}/{}", route.id))) { (parts::entity_name(route)) }
                    } @else {
                        span.muted.nowrap { "No route" }
                    }
                }
                (figures(&row.figures, busiest, timeline))
                td.muted.nowrap { (busiest_regions(row)) }
            }
        }
    };
    html! {
        (parts::table("Routes", &["Route", ">Rate", "Share", ">4xx", ">5xx", ">p50", ">p99", "Regions"], rows))
        @if routes.len() == ROUTES_MAX { p.hint { "These are the first " (ROUTES_MAX) " routes of the ranking." } }
    }
}

fn regions(route: &RouteRow, timeline: &TimelineReport) -> Html {
    let rows = html! {
        @for row in by_requests(route) {
            tr { th scope="row" { (parts::name(&row.region)) } (figures(&row.figures, route.figures.requests, timeline)) }
        }
    };
    parts::table("Regions", &["Region", ">Rate", "Share", ">4xx", ">5xx", ">p50", ">p99"], rows)
}

/// Returns the cells of a route or region. The bar is full at `whole` requests.
fn figures(row: &TrafficFigures, whole: u64, timeline: &TimelineReport) -> Html {
    let TrafficFigures { requests, client_errors, server_errors, .. } = *row;
    let counts = StatusCounts { requests, client_errors, server_errors, refused: 0 };
    html! {
        td.num { (units::rate(part(requests, timeline.recorded_s))) }
        td.wide { (chart::bar(LAYERS.iter().map(|layer| (part((layer.count)(&counts), whole), layer.class)))) }
        td.num.muted[client_errors == 0] { (units::percent(part(client_errors, requests))) }
        td.num.muted[server_errors == 0] {
            @let shown = units::percent(part(server_errors, requests));
            @if server_errors > 0 { (parts::badge(parts::Tone::Bad, &shown)) } @else { (shown) }
        }
        td.num { (latency(row.p50_ms)) }
        td.num { (latency(row.p99_ms)) }
    }
}

/// Returns the three regions with the most requests of a route, each with its part.
fn busiest_regions(route: &RouteRow) -> Html {
    let regions = by_requests(route);
    html! {
        @for (at, region) in regions.iter().take(3).enumerate() {
            @if at > 0 { " · " }
            (parts::name(&region.region)) " "
            (units::percent(part(region.figures.requests, route.figures.requests)))
        }
        @if regions.len() > 3 { " · " (regions.len() - 3) " more" }
    }
}

fn by_requests(route: &RouteRow) -> Vec<&RegionRow> {
    let mut regions: Vec<_> = route.regions.iter().collect();
    regions.order_by_key(|region| std::cmp::Reverse(region.figures.requests));
    regions
}

fn latencies(timeline: &TimelineReport) -> Html {
    let bucket = |&LatencyBucket { below_ms, requests }| {
        (format!("{} – {}", units::millis(below_ms / 2.0), units::millis(below_ms)), requests, "accent")
    };
    distribution("Latency", &timeline.latencies.iter().map(bucket).collect::<Vec<_>>())
}

fn statuses(timeline: &TimelineReport) -> Html {
    let status = |(&status, &count): (&u16, &u64)| {
        let reason = StatusCode::from_u16(status).ok().and_then(|status| status.canonical_reason());
        let layer = &LAYERS[usize::from(status >= 400) + usize::from(status >= 500)];
        (format!("{status} {}", reason.unwrap_or_default()), count, layer.class)
    };
    distribution("Status", &timeline.statuses.iter().map(status).collect::<Vec<_>>())
}

/// Returns a table with a bar for each name, number of requests and class.
fn distribution(label: &str, rows: &[(String, u64, &str)]) -> Html {
    let counts = || rows.iter().map(|(_, count, _)| *count);
    let all = counts().sum();
    let most = counts().max().unwrap_or_default();
    let rows = html! {
        @for (name, count, class) in rows {
            tr {
                th.nowrap scope="row" { (name) }
                td.wide { (chart::bar([(part(*count, most), *class)])) }
                td.num { (units::count(*count)) }
                td.num.muted { (units::percent(part(*count, all))) }
            }
        }
    };
    parts::table(label, &[label, "Distribution", ">Requests", ">Share"], rows)
}

fn served(counts: &StatusCounts) -> u64 {
    counts.requests.saturating_sub(counts.client_errors).saturating_sub(counts.server_errors)
}

fn latency(ms: Option<f64>) -> String {
    or_unknown(ms, units::millis)
}
