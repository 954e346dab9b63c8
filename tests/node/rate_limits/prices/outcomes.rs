//! The price of a request, by what has become of it.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::{Duration, UNIX_EPOCH};

use serde_json::{Value, json};

use crate::harness::process::free_address;
use crate::harness::requests;
use crate::harness::signal::Signal;
use crate::harness::time_limits::WAIT_MAX;
use crate::rate_limits::prices::shop::{Shop, monthly};

/// Hangs up, and waits until the gateway has noticed that.
fn leave(mut client: TcpStream) {
    client.shutdown(Shutdown::Write).unwrap();
    let _ = client.read_to_end(&mut Vec::new());
}

fn respond(mut service: TcpStream, cost: u64) {
    write!(service, "HTTP/1.1 200 OK\r\nX-Cost: {cost}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n").unwrap();
}

#[test]
fn what_never_reached_the_service_is_free_and_shown_as_failed() {
    let shop = Shop::open();
    shop.plan(1_000, json!({}));
    shop.plugin("", "metering", json!({}));
    shop.post("/upstreams", json!({"name": "empty"}));
    for (name, host, status) in [("down", free_address().to_string(), 502), ("bare", "empty".to_owned(), 503)] {
        shop.post("/services", json!({"name": name, "url": format!("http://{host}")}));
        shop.post(&format!("/services/{name}/routes"), json!({"paths": [format!("/{name}")]}));
        shop.calls(5, &format!("/{name}"), status);
    }
    shop.expect(json!({"requests": 10, "units": 0, "failed": 10, "failed_units": 0}));

    for _ in 0..3 {
        leave(shop.begin("/geo/export", 1_000, "half"));
    }
    shop.expect(json!({"units": 0, "failed": 13}));

    shop.plugin("/routes/one", "concurrency-limiting", json!({"limit": 1, "queue_size": 9, "queue_timeout": 60_000}));
    let _first = shop.begin("/held", 0, "");
    let service = shop.held();
    for _ in 0..5 {
        leave(shop.begin("/", 0, ""));
    }
    // The request at the service counts before its response.
    shop.expect(json!({"units": 1, "failed": 18, "failed_units": 0}));

    drop(service);
    shop.calls(1, "/geo/export?status=500", 500);
    shop.calls(1, "/geo/export?status=404", 404);
    shop.expect(json!({"units": 81, "failed": 20, "failed_units": 41}));
    let routes = shop.rows("/usage/report?by=route&sort=units");
    assert_eq!(json!([routes[0]["route"], routes[0]["units"]]), json!(["dear", 80]));
}

#[test]
fn a_request_that_reaches_the_service_is_charged_even_if_its_client_has_already_left() {
    let shop = Shop::open();
    shop.plan(1_000, json!({}));
    shop.plugin("", "metering", json!({}));
    // Leaves an idle connection to the service, so the next request is sent without a wait.
    shop.calls(1, "/free", 200);

    // The node then reads the request and the end of the connection together.
    shop.node.signal(Signal::STOP);
    let client = shop.begin("/geo/export/held", 2, "{}");
    client.shutdown(Shutdown::Write).unwrap();
    shop.node.signal(Signal::CONT);

    let _service = shop.held();
    shop.expect(json!({"requests": 2, "units": 40, "failed": 0}));
}

#[test]
fn an_answer_of_a_plugin_costs_only_if_it_stands_for_the_service() {
    let shop = Shop::open();
    shop.plan(1_000, json!({}));
    shop.plugin("/routes/one", "response-ratelimiting", json!({"limits": {"videos": {"year": 2}}}));
    shop.calls(2, "/", 200);
    shop.calls(3, "/", 429);
    shop.expect(json!({"requests": 2, "refused": 3, "units": 2, "failed": 0}));

    shop.plugin("/routes/dear", "proxy-cache", json!({"strategy": "memory"}));
    shop.calls(1, "/geo/export", 200);
    assert_eq!(shop.call("/geo/export").header("x-cache-status"), Some("Hit"));
    shop.expect(json!({"units": 82}));

    shop.plugin("", "request-termination", json!({"status_code": 200}));
    shop.post("/routes", json!({"paths": ["/mock"], "tags": ["cost:5"]}));
    shop.calls(1, "/geo/export", 200);
    shop.calls(1, "/mock", 200);
    shop.expect(json!({"requests": 6, "units": 87, "failed": 0}));
}

#[test]
fn an_option_of_either_plugin_applies_to_both_and_one_of_a_shadow_to_neither() {
    let shop = Shop::open();
    shop.plan(1_000, json!({"count_statuses": [200]}));
    shop.calls(5, "/", 200);
    shop.expect(json!({"requests": 5, "units": 5}));

    shop.plugin("", "metering", json!({}));
    shop.calls(3, "/", 200);
    shop.calls(7, "/?status=500", 500);
    shop.expect(json!({"requests": 8, "units": 8, "failed": 7, "failed_units": 0}));

    shop.plan(1_000, json!({}));
    assert_eq!(shop.plugin("", "quota", monthly("trial", 999, json!({"shadow": true, "cost_header": "X-Cost"}))), "");
    for _ in 0..3 {
        assert_eq!(shop.call("/?cost=50").header("x-cost"), Some("50"));
    }
    shop.expect(json!({"units": 11}));
    assert_eq!(shop.rows("/consumers/ann/usage?unit=trial")[0]["used"], 150);

    assert_eq!(shop.plugin("", "metering", json!({"cost_header": "X-Cost"})), "");
    for (cost, remaining) in [("50", "939"), ("50.0", "889"), ("49.01", "839"), ("5.x", "838")] {
        let response = shop.call(&format!("/?cost={cost}"));
        assert_eq!((response.header("x-cost"), response.header("ratelimit-remaining")), (None, Some(remaining)));
    }
    shop.expect(json!({"units": 162}));
    assert!(shop.plan(1_000, json!({"cost_header": "X-Units"})).contains("the global metering differ in cost_header"));
    assert_eq!(shop.plan(1_000, json!({"cost_header": "x-cost"})), "");
}

#[test]
fn statuses_can_be_classes() {
    let shop = Shop::open();
    shop.plan(1_000, json!({}));
    let write = |class: &str| {
        let form = format!("name=metering&config.count_statuses[]={class}&config.count_statuses[]=404");
        requests::send(
            shop.node.admin,
            "POST",
            "/plugins",
            &[("Content-Type", "application/x-www-form-urlencoded")],
            form,
        )
    };
    for wrong in ["6xx", "20x", "600"] {
        assert!(write(wrong).text().contains("or a class such as 2xx"), "{wrong}");
    }
    assert_eq!(write("2xx").json().unwrap()["config"]["count_statuses"], json!(["2xx", 404]));
    for status in [200, 299, 300, 403, 404, 500] {
        shop.calls(1, &format!("/?status={status}"), status);
    }
    shop.expect(json!({"units": 3}));
}

#[test]
fn a_request_counts_in_the_period_of_its_admission_unless_that_may_be_final() {
    for mode in ["hard", "strict"] {
        let shop = Shop::open();
        let limits = json!([{"name": "calls", "limit": 10_000, "period": "month", "mode": mode}]);
        let config = json!({"limits": limits, "cost_header": "X-Cost", "strict_wait_ms": 10_000});
        shop.plugin("/consumer_groups/pro", "quota", config);
        shop.calls(1, "/?cost=0", 200);
        let end_s = shop.rows("/consumers/ann/usage")[0]["window_end"].as_u64().unwrap();
        let go_to = |unix_s| shop.node.clock.set_offset(Duration::from_secs(unix_s) - UNIX_EPOCH.elapsed().unwrap());

        go_to(end_s - 120);
        let [punctual, late] = [(); 2].map(|()| (shop.begin("/held", 0, ""), shop.held()));
        for ((mut client, service), after_s, cost) in [(punctual, 1, 900), (late, 70, 7)] {
            go_to(end_s + after_s);
            respond(service, cost);
            client.read_exact(&mut [0]).unwrap();
        }
        shop.expect(json!({"units": 7}));
        assert_eq!(shop.rows(&format!("/usage/statements?at={}", end_s - 1))[0]["used"], 900, "{mode}");
        assert_eq!(shop.rows(&format!("/usage/report?from={}&to={end_s}", end_s - 3_600))[0]["units"], 900);
    }
}

#[test]
fn neither_a_spelling_of_the_path_nor_leaving_lowers_the_price() {
    let shop = Shop::open();
    shop.calls(1, "/geo%2Fexport", 200);
    shop.plan(10_000, json!({"cost_header": "X-Cost"}));
    shop.calls(1, "/geo%2Fexport", 400);
    shop.calls(1, "/%2Ffree", 200);
    for length in [5, 200_000] {
        let body = "y".repeat(length);
        assert!(shop.send("POST", "/?cost=2", &[("apikey", "ann")], &body).text() == body);
    }

    let client = shop.begin("/held", 2, "{}");
    let service = shop.held();
    leave(client);
    respond(service, 500);
    shop.expect(json!({"requests": 4, "units": 505, "failed": 0}));
}

#[test]
fn a_preflight_is_free_and_passes_but_gets_no_data_for_nothing() {
    let shop = Shop::open();
    shop.plan(80, json!({}));
    shop.plugin("", "metering", json!({}));
    let preflight = |query: &str| {
        let headers = [("Origin", "http://a.test"), ("Access-Control-Request-Method", "GET")];
        let response = shop.send("OPTIONS", &format!("/geo/export?{query}"), &headers, "");
        (response.status, response.body.len())
    };
    assert_eq!([(); 5].map(|()| preflight("apikey=ann&bytes=8")), [(200, 8); 5]);
    shop.expect(json!({"units": 0}));
    assert_eq!(shop.send("OPTIONS", "/geo/export?apikey=ann", &[], "").status, 200);
    assert_eq!([(); 2].map(|()| preflight("apikey=ann&bytes=500")), [(200, 500), (200, 0)]);

    shop.plugin("", "key-auth", json!({"run_on_preflight": false}));
    for limit in [40, 0] {
        shop.plugin("", "quota", monthly("calls", limit, json!({})));
        assert_eq!([(); 5].map(|()| preflight("")), [(200, 0); 5]);
    }
    shop.expect(json!({"requests": 2, "refused": 0, "units": 80}));
}

#[test]
fn a_cancelled_call_to_a_model_is_invoiced_by_its_estimate_and_not_by_its_reservation() {
    let mut shop = Shop::open();
    let options = json!({"upstream_url": format!("{}/held", shop.backend.url()), "input_cost": 3, "output_cost": 15});
    let model = json!({"provider": "openai", "name": "m", "options": options});
    let auth = json!({"header_name": "authorization", "header_value": "Bearer provider"});
    shop.plugin("", "ai-proxy", json!({"route_type": "llm/v1/chat", "model": model, "auth": auth}));
    let budget = json!({"policies": [{"limits": [{"limit": 1_000_000, "window_size": 86_400}]}]});
    shop.plugin("", "ai-rate-limiting-advanced", budget);
    shop.plugin("", "metering", json!({}));

    let began = std::time::Instant::now();
    let question = json!({"stream": true, "messages": [{"role": "user", "content": "Count."}]}).to_string();
    let client = shop.begin("/", question.len(), &question);
    let mut model = shop.held();
    let event = json!({"choices": [{"index": 0, "delta": {"content": "uno"}}]});
    write!(model, "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\ndata: {event}\n\n").unwrap();
    assert!(BufReader::new(&client).lines().any(|line| line.unwrap().contains("uno")));
    leave(client);

    let mut row = Value::Null;
    shop.node.wait_for("no tokens are reported", WAIT_MAX, |node| {
        row = node.read("/usage/report")["data"][0].take();
        row["completion_tokens"] != 0
    });
    let [prompt, completion] = ["prompt_tokens", "completion_tokens"].map(|name| row[name].as_u64().unwrap());
    // One token has arrived, four may be under way, and each second of silence adds 100.
    assert!((0..=began.elapsed().as_secs()).any(|silence_s| completion == 5 + 100 * silence_s), "{row}");
    assert_eq!(json!([row["estimated_tokens"], row["estimated_cost"]]), json!([prompt + completion, row["cost"]]));
    assert_eq!((row["cost"].as_f64().unwrap() * 1e6).round() as u64, 3 * prompt + 15 * completion);
    assert_eq!(shop.rows("/consumers/ann/usage")[0]["used"], 4_096 + prompt, "the budget keeps its precaution");
}
