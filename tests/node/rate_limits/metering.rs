//! Reports of usage have what the service has received: on one node, and across the end of a month with faults.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, RwLock};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};
use tidegate_limits::usage::part::{PartHead, PartWriter};

use crate::harness::backend::{Backend, response};
use crate::harness::clock::{Clock, HOUR};
use crate::harness::fleet::Fleet;
use crate::harness::postgres::{Database, Server};
use crate::harness::process::{Node, OnDrop, START_LIMIT, released_program, settings_of, start_all};
use crate::harness::tcp_relay::TcpRelay;
use crate::rate_limits::lasting::{fleet, replace, stop_all};
use crate::scenario::client::Client;

/// Starts a service that answers `/STATUS/COST`, and counts the requests for each path.
fn service() -> (Backend, Arc<Mutex<BTreeMap<String, u64>>>) {
    let received = Arc::new(Mutex::new(BTreeMap::new()));
    let counts = received.clone();
    let backend = Backend::answering(move |request| {
        let path = request.head.split([' ', '?']).nth(1).unwrap().to_owned();
        let (status, cost) = path[1..].split_once('/').unwrap_or(("200", ""));
        let cost = if cost.is_empty() { String::new() } else { format!("X-Cost: {cost}\r\n") };
        *counts.lock().unwrap().entry(path.clone()).or_default() += 1;
        response(status, &cost, "")
    });
    (backend, received)
}

/// Creates a metered route that costs 5, and consumers whose keys are their numbers.
fn configure(node: &Node, backend: &Backend, config: &Value, usernames: &[&str]) {
    let write = |path: &str, body: Value| node.write_everywhere("POST", path, body);
    write("/services", json!({ "name": "shop", "url": backend.url() }));
    write("/services/shop/routes", json!({ "paths": ["/"], "tags": ["a", "cost:5"] }));
    write("/plugins", json!({ "name": "key-auth" }));
    write("/plugins", json!({ "name": "metering", "config": config }));
    for (number, username) in usernames.iter().enumerate() {
        let consumer = write("/consumers", json!({ "username": username, "custom_id": format!("c{number}") }));
        write("/key-auths", json!({ "key": number.to_string(), "consumer": { "id": consumer["id"] } }));
    }
}

fn report(node: &Node, query: &str) -> Value {
    node.read(&format!("/usage/report?{query}"))
}

fn sum(report: &Value, member: &str) -> u64 {
    report["data"].as_array().unwrap().iter().map(|row| row[member].as_u64().unwrap()).sum()
}

#[test]
fn a_report_has_the_units_and_refusals_of_each_consumer_also_after_its_deletion() {
    let ((backend, _), mut node) = (service(), Node::new([("database", "embedded")]));
    node.clock.reserve(HOUR / 20, HOUR);
    start_all(std::slice::from_mut(&mut node));
    configure(&node, &backend, &json!({ "cost_header": "X-Cost", "count_statuses": [200] }), &["ann", "=1+1,\"x\""]);
    node.admin_ok("POST", "/consumers/ann/plugins", &json!({ "name": "rate-limiting", "config": { "year": 4 } }));
    node.admin_ok("POST", "/plugins", &json!({ "name": "request-termination", "config": { "trigger": "stop" } }));
    for (target, status) in [
        ("/200/?apikey=0", 200),
        ("/200/7?apikey=0", 200),
        ("/200/many?apikey=0", 200),
        ("/200/?apikey=0&stop=1", 503),
        ("/500/9?apikey=0", 500),
        ("/200/?apikey=0", 429),
        ("/200/0?apikey=1", 200),
        ("/200/?apikey=wrong", 401),
    ] {
        let response = node.get(node.proxy, target).unwrap();
        assert_eq!((response.status, response.header("x-cost")), (status, None), "{target}");
    }
    let id = node.read("/consumers/ann")["id"].clone();
    node.admin_ok("DELETE", "/consumers/ann", &Value::Null);
    node.restart_with("region", "other");

    let top = report(&node, "sort=units&size=1&by=consumer,service,region");
    let expected = json!({ "consumer_id": id, "username": "ann", "custom_id": "c0", "service": "shop", "region": "local",
        "requests": 3, "refused": 2, "units": 17 });
    expected.as_object().unwrap().iter().for_each(|(name, value)| assert_eq!(top["data"][0][name], *value, "{top}"));
    assert_eq!((&top["final"], &top["missing"], &top["pending"]), (&json!(false), &json!([]), &json!([])));
    assert_eq!(sum(&report(&node, &format!("consumer={}&by=hour", id.as_str().unwrap())), "units"), 17);
    let first = report(&node, "size=1&by=credential");
    let second = node.read(first["next"].as_str().unwrap());
    assert_eq!((sum(&first, "requests") + sum(&second, "requests"), &second["next"]), (4, &Value::Null));

    let csv = node.get(node.admin, "/usage/report?format=csv").unwrap();
    assert_eq!(csv.header("tidegate-usage-final"), Some("false"));
    assert!(csv.text().starts_with("\u{feff}consumer_id,username,custom_id,requests,refused,units,"), "{}", csv.text());
    assert!(csv.text().contains(",\"'=1+1,\"\"x\"\"\",c1,1,0,0,0,0,0\r\n"), "{}", csv.text());
    for (query, allowed) in [
        ("from=31.1.2027", "2027-01-31"),
        ("from=2020-01&to=2020-02", "usage_retention_days"),
        ("by=month", "region, day, hour"),
        ("consumer=ann", "deleted consumer"),
        ("form=2027-01-01", "from, to"),
        ("format=xlsx", "json or csv"),
    ] {
        let response = node.get(node.admin, &format!("/usage/report?{query}")).unwrap();
        assert!(response.status == 400 && response.text().contains(allowed), "{query}: {}", response.text());
    }
}

#[test]
fn a_day_whose_only_file_is_damaged_is_not_final_until_the_file_is_restored() {
    let mut node = Node::new([("database", "embedded")]);
    let day = u32::try_from(node.clock.now().as_secs() / 86_400).unwrap() - 2;
    let head = PartHead {
        day,
        node_id: "old".into(),
        region: "fra".into(),
        version: 1,
        has_ended: true,
        ..PartHead::default()
    };
    let name = head.id().file_name();
    let intact = PartWriter::default().finish(head);

    let folder = node.prefix().join("usage");
    let period = format!("from={}&to={}", u64::from(day) * 86_400, u64::from(day + 1) * 86_400);
    let mut expect_final = |is_final: bool| {
        start_all(std::slice::from_mut(&mut node));
        assert_eq!(report(&node, &period)["final"], is_final);
        node.wait_for("the problems are wrong", START_LIMIT, |node| {
            let problems = node.read("/cluster")["problems"].to_string();
            (problems.contains("usage_damaged") && problems.contains(&name)) != is_final
        });
        node.stop(START_LIMIT);
    };

    std::fs::create_dir_all(&folder).unwrap();
    std::fs::write(folder.join(&name), &intact[1..]).unwrap();
    expect_final(false);

    std::fs::remove_file(folder.join(&name)).unwrap();
    expect_final(false);

    std::fs::write(folder.join(&name), &intact).unwrap();
    expect_final(true);
    assert_eq!(std::fs::read(folder.join(format!("{name}.damaged"))).unwrap(), intact[1..]);
}

/// Sets the clock to some seconds before the end of the month, and returns the periods of this month and of the next.
pub fn approach_month_end(clock: &Clock, seconds: u64) -> (Duration, [String; 2]) {
    let first = jiff::Timestamp::now().to_zoned_datetime(jiff::tz::TimeZone::UTC).date().first_of_month();
    let [start, end, later] = [1, 2, 3].map(|months| first + jiff::Span::new().months(months));
    let end_s = jiff::tz::Offset::UTC.to_timestamp(end.into()).unwrap().as_second().unsigned_abs();
    clock.set_offset(Duration::from_secs(end_s - seconds) - std::time::UNIX_EPOCH.elapsed().unwrap());
    (Duration::from_secs(end_s), [format!("from={start}&to={end}"), format!("from={end}&to={later}")])
}

/// Replaces each node with a new one, while clients send requests. The month ends after the second node.
fn deploy_across_month_end(fleet: &mut Fleet, end: Duration) {
    let (is_over, clock) = (AtomicBool::new(false), fleet.clock.clone());
    let proxies: Vec<_> = fleet.nodes.iter().map(|node| node.proxy).collect();
    // The path of a request tells its month, so the month does not end while a request is under way.
    let month = RwLock::new(1);
    let client = |key: usize| {
        while !is_over.load(Ordering::Relaxed) {
            let month = month.read().unwrap();
            let target = format!("/200/{month}?apikey={}", key % 2);
            let _ = Client::new(proxies[key], false).request("GET", &target, &[], b"", START_LIMIT);
            drop(month);
            thread::sleep(Duration::from_millis(25));
        }
    };
    thread::scope(|scope| {
        let _over = OnDrop(|| is_over.store(true, Ordering::Relaxed));
        (0..proxies.len()).for_each(|key| _ = scope.spawn(move || client(key)));
        for number in 0..proxies.len() {
            if number == 2 {
                let mut month = month.write().unwrap();
                clock.next_window(HOUR);
                fleet.until("the month does not end", |_| clock.now() > end + Duration::from_millis(500));
                *month = 2;
            }
            fleet.nodes[number].stop(START_LIMIT);
            replace(&mut fleet.nodes[number]);
            start_all(&mut fleet.nodes[number..=number]);
        }
        fleet.until("the month does not end", |_| clock.now() > end + Duration::from_secs(2));
    });
}

#[test]
fn both_months_equal_what_the_service_received_after_a_deployment_without_the_database() {
    let (database, (backend, received)) = (Server::shared().create_database(), service());
    let mut settings = settings_of(&database);
    let port = &mut settings.iter_mut().find(|(name, _)| name == "pg_port").unwrap().1;
    let forwarder = TcpRelay::to(port.parse().unwrap());
    *port = forwarder.port.to_string();
    let mut fleet = fleet(3, &settings);
    let (end, months) = approach_month_end(&fleet.clock, 1_800);
    start_all(&mut fleet.nodes);
    fleet.until("the nodes do not form one cluster", |fleet| fleet.is_converged(3));
    configure(&fleet.nodes[0], &backend, &json!({ "cost_header": "X-Cost" }), &["ann", "bob"]);
    fleet.until("no part is stored", |_| database.sql("SELECT count(*) FROM usage_parts").trim() == "3");

    forwarder.close();
    deploy_across_month_end(&mut fleet, end);
    let expected = [1, 2]
        .map(|cost| (received.lock().unwrap()[&format!("/200/{cost}")], cost))
        .map(|(count, cost)| (count, count * cost));
    let shown = |node: &Node| {
        months.each_ref().map(|month| report(node, month)).map(|it| (sum(&it, "requests"), sum(&it, "units")))
    };
    assert_eq!(shown(&fleet.nodes[2]), expected);
    let open = report(&fleet.nodes[0], &months[0]);
    assert_eq!(
        (&open["final"], &open["pending"]),
        (&json!(false), &json!(["the database has not answered: ask again"]))
    );

    forwarder.open();
    fleet.until("the month is not final", |fleet| {
        fleet.nodes.iter().all(|node| report(node, &months[0])["final"] == true)
    });
    let view = "SELECT sum(requests), sum(units) FROM usage GROUP BY date_trunc('month', day) ORDER BY min(day)";
    let rows = expected.map(|(requests, units)| format!("{requests}|{units}\n")).concat();
    fleet.until("the view differs", |_| database.sql(view).trim() == rows.trim());

    // The database is the only copy for new nodes, and the nodes are for a database that has lost it.
    stop_all(&mut fleet.nodes);
    replace(&mut fleet.nodes[0]);
    start_all(&mut fleet.nodes[..1]);
    fleet.until("the new node lacks usage", |fleet| report(&fleet.nodes[0], &months[0])["final"] == true);
    assert_eq!((shown(&fleet.nodes[0]), &report(&fleet.nodes[0], &months[0])["missing"]), (expected, &json!([])));
    // TRUNCATE could deadlock with a write of the node.
    database.sql("DELETE FROM usage_parts");
    fleet.until("the view is not filled again", |_| database.sql(view).trim() == rows.trim());
    fleet.nodes[0].stop(START_LIMIT);
    replace(&mut fleet.nodes[0]);
    start_all(&mut fleet.nodes[..1]);
    fleet.until("the whole parts are not read", |fleet| shown(&fleet.nodes[0]) == expected);
}

#[test]
fn a_killed_node_keeps_the_period_open_until_it_is_removed() {
    let ((backend, _), mut fleet) = (service(), fleet(2, &[]));
    let (_, months) = approach_month_end(&fleet.clock, 1_800);
    start_all(&mut fleet.nodes);
    fleet.until("the nodes do not form one cluster", |fleet| fleet.is_converged(2));
    configure(&fleet.nodes[0], &backend, &json!({}), &["ann"]);
    assert_eq!(fleet.nodes[1].status_of("/?apikey=0"), 200);
    assert_eq!(sum(&report(&fleet.nodes[0], &months[0]), "units"), 5);
    fleet.nodes[1].kill();
    fleet.clock.next_window(HOUR);
    fleet.until("the node is not dead", |fleet| fleet.member_state(0, 1) == "dead");
    let open = report(&fleet.nodes[0], &months[0]);
    assert!(open["final"] == false && open["pending"].to_string().contains("cluster remove node-1"), "{open}");

    fleet.nodes[0].admin_ok("DELETE", "/cluster/nodes/node-1", &Value::Null);
    let own_address = fleet.relay.address(0).to_string();
    fleet.nodes[0].change_setting("cluster_seeds", &own_address);
    fleet.nodes[0].restart_with("cluster_join_timeout", "1");
    let closed = report(&fleet.nodes[0], &months[0]);
    assert_eq!(
        (&closed["final"], &closed["missing"][0]["node"], sum(&closed, "units")),
        (&json!(true), &json!("node-1"), 5)
    );
}

#[test]
fn a_new_node_that_reaches_no_seed_calls_no_period_final() {
    let mut fleet = fleet(2, &[]);
    start_all(&mut fleet.nodes[1..]);
    let last_month = format!("to={}", jiff::Timestamp::now().strftime("%Y-%m"));
    fleet.nodes[1].wait_for("the seeds are no problem", START_LIMIT, |node| {
        node.read("/cluster").to_string().contains("seeds_unreachable")
    });
    let alone = report(&fleet.nodes[1], &last_month);
    assert!(alone["final"] == false && alone["pending"].to_string().contains("cluster_seeds"), "{alone}");
    start_all(&mut fleet.nodes[..1]);
    fleet.until("the month is not final", |fleet| report(&fleet.nodes[1], &last_month)["final"] == true);
}

/// Serves requests at five nodes, of which only some are deputies. Each report must have all earlier requests, and the
/// view of the database must get them without a report.
fn serve_beyond_the_deputies(mut fleet: Fleet, database: Option<&Database>) {
    let (backend, _) = service();
    approach_month_end(&fleet.clock, 1_800);
    start_all(&mut fleet.nodes);
    fleet.until("the nodes do not form one cluster", |fleet| fleet.is_converged(5));
    configure(&fleet.nodes[0], &backend, &json!({}), &["ann"]);

    let mut served = 0;
    for reporting in fleet.nodes.iter().chain(fleet.nodes.iter().rev()) {
        for node in &fleet.nodes {
            assert_eq!(node.status_of("/?apikey=0"), 200);
            served += 1;
        }
        if let Some(database) = database.filter(|_| served == 50) {
            fleet.until("the view differs", |_| database.sql("SELECT sum(requests) FROM usage").trim() == "50");
        }

        // A busy peer may answer too late. The report then says so.
        let mut answer = Value::Null;
        fleet.until("a copy does not answer", |_| {
            answer = report(reporting, "");
            answer["pending"] == json!([])
        });
        assert_eq!(sum(&answer, "requests"), served);
    }
}

#[test]
fn each_of_five_nodes_reports_all_requests_at_once() {
    let database = Server::shared().create_database();
    serve_beyond_the_deputies(fleet(5, &[]), None);
    serve_beyond_the_deputies(fleet(5, &settings_of(&database)), Some(&database));
}

mod upgrade {
    use super::*;

    #[test]
    #[ignore = "suite upgrade: needs the program of the last release"]
    fn nodes_of_both_releases_report_all_requests_at_once() {
        let database = Server::shared().create_database();
        for database in [None, Some(&database)] {
            let mut fleet = fleet(5, &database.map(settings_of).unwrap_or_default());
            fleet.nodes[0].program = Some(released_program());
            serve_beyond_the_deputies(fleet, database);
        }
    }
}
