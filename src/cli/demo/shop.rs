//! The shop of the demo: entities, clients and faults of its own, so that every page of the console shows something.
//!
//! It shares no route, consumer or limit with the printed commands, so its traffic does not change their results.

use std::time::Duration;

use http::StatusCode;
use tokio::task::JoinSet;
use tokio::time::sleep;
use uuid::Uuid;

use crate::cli::client::NodeClient;
use crate::cli::demo::ports::RegionPorts;

const UPSTREAM: &str = "name=shop&tags[]=locality:nearest&tags[]=circuit-breaker:50%25\
    &healthchecks.active.http_path=/shop/health&healthchecks.active.healthy.interval=2\
    &healthchecks.active.healthy.successes=1&healthchecks.active.unhealthy.interval=2\
    &healthchecks.active.unhealthy.http_failures=1&healthchecks.active.unhealthy.tcp_failures=1\
    &healthchecks.active.unhealthy.timeouts=3";
/// The region whose app fails the health checks of the shop.
const BROKEN_REGION: &str = "syd";

const ROUTES: [&str; 5] = ["catalog", "cart", "checkout", "prices", "reviews"];
const CONSUMERS: [&str; 4] = ["acme", "globex", "initech", "crawler"];
/// A limit of 4 requests in 10 s, without its name.
const SMALL_LIMIT: &str = "name=rate-limiting-advanced&config.limit[]=4&config.window_size[]=10&config.window_type=fixed\
    &config.identifier=consumer&config.strategy=cluster&config.sync_rate=0&config.disable_penalty=true";

/// The plans: consumer group, units per month, mode, and members.
const PLANS: [(&str, u32, &str, [&str; 2]); 2] =
    [("starter", 50_000, "hard", ["initech", "crawler"]), ("business", 1_000_000, "soft", ["acme", "globex"])];

/// The clients: consumer, route, and requests per minute in each region.
const CLIENTS: [(&str, &str, [u32; 3]); 8] = [
    ("acme", "catalog", [120, 55, 15]),
    ("acme", "checkout", [40, 20, 10]),
    ("globex", "catalog", [25, 60, 20]),
    ("globex", "cart", [20, 40, 10]),
    ("initech", "cart", [10, 0, 20]),
    ("initech", "reviews", [0, 0, 45]),
    ("crawler", "prices", [70, 0, 0]),
    ("nobody", "cart", [0, 8, 0]),
];

/// What the app does with a request of the shop.
pub(super) struct ShopOutcome {
    pub delay: Duration,
    /// `None`: it closes the connection, and the gateway retries.
    pub status: Option<StatusCode>,
}

/// Returns the paths and forms of the POST requests that create the shop, in order.
pub(super) fn entities(regions: &[RegionPorts]) -> Vec<(String, String)> {
    let at = |path: &str, form: &str| (path.to_owned(), form.to_owned());
    let mut entities = vec![at("/upstreams", UPSTREAM), at("/services", "name=shop&url=http://shop")];
    for RegionPorts { name, app, .. } in regions {
        entities.push(at("/upstreams/shop/targets", &format!("target={app}&tags=region:{name}")));
    }
    for route in ROUTES {
        let cost = if route == "checkout" { "&tags=cost:5" } else { "" };
        entities
            .push(at("/services/shop/routes", &format!("name={route}&paths[]=/shop/{route}&strip_path=false{cost}")));
    }
    for consumer in CONSUMERS {
        entities.push(at("/consumers", &format!("username={consumer}")));
        entities.push(at(&format!("/consumers/{consumer}/key-auth"), &format!("key=key-of-{consumer}")));
    }
    for (plan, units, mode, members) in PLANS {
        entities.push(at("/consumer_groups", &format!("name={plan}")));
        let limit = ["name=monthly", "period=month", &format!("limit={units}"), &format!("mode={mode}")];
        let limit = limit.map(|field| format!("&config.limits[1].{field}")).concat();
        entities
            .push(at(&format!("/consumer_groups/{plan}/plugins"), &format!("name=quota&instance_name={plan}{limit}")));
        entities.extend(members.map(|it| at(&format!("/consumers/{it}/consumer_groups"), &format!("group={plan}"))));
    }
    entities.extend([
        at("/services/shop/plugins", "name=key-auth&instance_name=shop-keys"),
        at("/services/shop/plugins", "name=metering"),
        at(
            "/services/shop/plugins",
            "name=rate-limiting&instance_name=shop-plan&config.minute=300&config.policy=cluster",
        ),
        at("/routes/prices/plugins", &format!("{SMALL_LIMIT}&instance_name=no-scraping")),
        at("/routes/reviews/plugins", &format!("{SMALL_LIMIT}&instance_name=reviews-trial&config.shadow=true")),
    ]);
    entities
}

/// Starts the clients. They run until the result is dropped.
pub(super) fn start_clients(regions: &[RegionPorts]) -> JoinSet<()> {
    let mut clients = JoinSet::new();
    for (consumer, route, rates) in CLIENTS {
        for (region, per_minute) in regions.iter().zip(rates).filter(|(_, per_minute)| *per_minute > 0) {
            let proxy = NodeClient::new(region.proxy.into());
            let pause = Duration::from_secs(60) / per_minute;
            clients.spawn(async move {
                loop {
                    let path = format!("/shop/{route}/{:.0}", chance() * 1_000.0);
                    // A region that was killed is tried again, like by a real client.
                    let _ = proxy.get(&path, &[("apikey", &format!("key-of-{consumer}"))]).await;
                    sleep(pause.mul_f64(0.5 + chance())).await;
                }
            });
        }
    }
    clients
}

/// Returns what the app in a region does with a request, if it is one of the shop.
pub(super) fn outcome(region: &str, path: &str) -> Option<ShopOutcome> {
    let route = path.strip_prefix("/shop/")?.split('/').next()?;
    let (usual_ms, status) = match (route, chance()) {
        ("health", _) if region == BROKEN_REGION => (0.0, Some(StatusCode::SERVICE_UNAVAILABLE)),
        ("checkout", ..0.08) => (150.0, Some(StatusCode::SERVICE_UNAVAILABLE)),
        ("checkout", ..0.14) => (10.0, None),
        ("checkout", _) => (60.0, Some(StatusCode::OK)),
        ("catalog", ..0.03) => (2.0, Some(StatusCode::NOT_FOUND)),
        ("cart" | "reviews", _) => (15.0, Some(StatusCode::OK)),
        _ => (5.0, Some(StatusCode::OK)),
    };
    // Most responses take about the usual time, and a few take several times as long.
    let delay = Duration::from_secs_f64(usual_ms / 1e3 * (0.4 - (1.0 - chance()).ln()));
    Some(ShopOutcome { delay, status })
}

/// Returns a random number from 0 to just below 1.
fn chance() -> f64 {
    f64::from(Uuid::new_v4().as_fields().0) / 2_f64.powi(32)
}
