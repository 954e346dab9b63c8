//! A draining process keeps its running requests and nothing else, and its memory is part of the node's.

use std::fs;
use std::io::{BufReader, Write};

use rustix::process::{Pid, Resource, Rlimit, prlimit};
use serde_json::{Value, json};

use crate::commands::command::check;
use crate::commands::hand_over::shop::{LONG_DRAIN, configuration, serving, websocket};
use crate::harness::backend::{Backend, read_head, response};
use crate::harness::process::{Node, START_LIMIT};
use crate::harness::{customers, gauges, requests};

fn reload(node: &mut Node) {
    node.change_setting("real_ip_header", &format!("X-Client-{}", serving(node)));
    check(node, "reload", 0, "serves now", "");
}

fn data_mb(process: u32) -> f64 {
    gauges::memory(process).expect("the process runs").data_mb
}

/// Starts a service whose `/events` never ends, and whose other responses have 1 MB and can be cached.
fn events_and_pages() -> Backend {
    Backend::with_handler(|mut stream| {
        let mut reader = BufReader::new(stream.try_clone().unwrap());
        while let Some(head) = read_head(&mut reader) {
            let answer = if head.text.contains("events") {
                "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\ndata: 1\n\n".to_owned()
            } else {
                response("200 OK", "Content-Type: text/plain\r\n", &"x".repeat(1_000_000))
            };
            let _ = stream.write_all(answer.as_bytes());
        }
    })
}

#[test]
fn streams_keep_neither_customers_nor_cached_responses_and_their_log_has_no_key() {
    let mut node = Node::new([("database", "embedded"), ("proxy_cache_memory_max", "64m"), LONG_DRAIN]);
    node.return_freed_memory();
    let log = node.prefix().join("requests.log");
    let mut configuration: Value = serde_json::from_str(&configuration(&node, 1)).unwrap();
    let cache = json!([{"name": "proxy-cache", "config": {"strategy": "memory"}}]);
    let logged = json!([
        {"name": "key-auth", "config": {"key_names": ["pass"]}},
        {"name": "file-log", "config": {"path": log}},
    ]);
    let routes = json!([{"paths": ["/pages"], "plugins": cache}, {"paths": ["/events"], "strip_path": false, "plugins": logged}]);
    let service = json!({"url": events_and_pages().url(), "routes": routes, "read_timeout": 600_000});
    configuration["services"].as_array_mut().unwrap().push(service);
    configuration["consumers"].as_array_mut().unwrap().extend(customers::generate(20_000, &[]));
    node.import(&configuration.to_string());
    let mut node = node.into_ready();

    let old = serving(&node);
    let with_customers_mb = data_mb(old);
    for page in 0..40 {
        assert_eq!(requests::get(node.proxy, &format!("/pages/{page}?apikey=ann"), &[]).status, 200);
    }
    let mut socket = websocket(&node);
    let mut events =
        BufReader::new(requests::begin(node.proxy, "GET /events?pass=key-777 HTTP/1.1\r\nHost: a\r\n\r\n"));
    assert!(read_head(&mut events).unwrap().text.starts_with("HTTP/1.1 200"));

    // A customer takes about 600 bytes.
    reload(&mut node);
    node.wait_for("the old process keeps its memory", START_LIMIT, |_| data_mb(old) < with_customers_mb - 8.0);
    println!("{with_customers_mb:.1} MB before the cache was filled, {:.1} MB while draining", data_mb(old));
    node.wait_for("the budget lacks the old process", START_LIMIT, |node| {
        node.metric("tidegate_memory_draining_bytes")
            .is_some_and(|bytes| (bytes / f64::from(1 << 20) - data_mb(old)).abs() < 2.0)
    });
    assert_eq!(socket.ask("still open"), "still open");

    drop(events);
    let entries = || fs::read_to_string(&log).unwrap_or_default();
    node.wait_for("the stream is not logged", START_LIMIT, |_| entries().ends_with('\n'));
    assert!(entries().contains("customer-777") && !entries().contains("key-777"), "{}", entries());
}

#[test]
fn a_lowered_limit_of_the_memory_ends_the_oldest_draining_process_first() {
    let mut node = Node::new([("database", "off"), LONG_DRAIN]);
    node.change_setting("declarative_config_string", &configuration(&node, 1));
    let mut node = node.into_ready();
    let mut processes = Vec::new();
    let mut sockets = Vec::new();
    for _ in 0..2 {
        processes.push(serving(&node));
        sockets.push(websocket(&node));
        reload(&mut node);
    }

    // The present process alone fits, and the three together do not.
    let limit_bytes = (1.5 * data_mb(serving(&node))) as u64 * (1 << 20);
    let owner = Pid::from_raw(serving(&node).cast_signed());
    prlimit(owner, Resource::Rss, Rlimit { current: Some(limit_bytes), maximum: None }).unwrap();

    assert!(sockets.iter_mut().all(|socket| socket.line().is_empty()));
    let log = node.log();
    let endings = log.lines().filter(|line| line.contains("closing the connections of the oldest draining process"));
    let is_in_order = endings.zip(&processes).filter(|(line, id)| line.contains(&format!("process={id}"))).count() == 2;
    assert!(is_in_order && log.contains("the memory limit of the node has changed"), "{log}");
    assert_eq!(node.metric("tidegate_memory_limit_bytes"), Some(limit_bytes as f64));
    assert_eq!(websocket(&node).ask("served"), "served");
}

#[cfg(feature = "lua")]
#[test]
fn lua_timers_end_with_the_hand_over_and_counters_are_those_of_the_successor() {
    use crate::harness::streams::LineClient;
    use crate::lua::plugin_folder::PluginFolder;

    let code = r#"
        local counter = require("tidegate.counters").new("calls", { limit = 1, window = 86400 })
        function Handler:init_worker()
          ngx.timer.every(0.05, function(is_premature)
            kong.log.warn("tick of ", ngx.worker.pid(), ": ", tostring(is_premature), " ", tostring(ngx.worker.exiting()))
          end)
        end
        function Handler:access()
          if kong.request.get_header("Counted") then
            return kong.response.exit(counter:hit("all") and 200 or 429)
          end
        end"#;
    let folder = PluginFolder::new().with("ticking", code, "");
    let mut node = folder.node(&[("database", "off"), ("nginx_worker_processes", "1"), LONG_DRAIN]);
    let mut configuration: Value = serde_json::from_str(&configuration(&node, 1)).unwrap();
    configuration["plugins"].as_array_mut().unwrap().push(json!({"name": "ticking"}));
    node.change_setting("declarative_config_string", &configuration.to_string());
    let mut node = node.into_ready();
    let ticks = |node: &Node| {
        let log = node.log();
        Vec::from_iter(log.lines().filter_map(|line| Some(line.split_once("tick of ")?.1.to_owned())))
    };

    let mut socket = websocket(&node);
    let mut late = LineClient::connect(node.proxy);
    late.0.get_mut().write_all(b"GET /free?apikey=ann HTTP/1.1\r\n").unwrap();
    node.wait_for_log("tick of");
    reload(&mut node);

    let after_last_run =
        |node: &Node| Vec::from_iter(ticks(node).into_iter().skip_while(|tick| !tick.contains("true true")));
    node.wait_for("the timer has no premature run", START_LIMIT, |node| after_last_run(node).len() > 10);
    let ticks = after_last_run(&node);
    let old = ticks[0].split(':').next().unwrap();
    assert!(ticks[1..].iter().all(|tick| !tick.starts_with(&format!("{old}:"))), "{ticks:?}");

    assert_eq!(requests::get(node.proxy, "/free?apikey=ann", &[("Counted", "1")]).status, 200);
    assert!(late.ask("Counted: 1\r\nHost: shop\r\n\r").starts_with("HTTP/1.1 429"));
    assert_eq!(socket.ask("still open"), "still open");
}
