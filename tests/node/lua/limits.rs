//! Plugins that wait, and plugins that would harm their worker.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::time::Duration;

use serde_json::json;

use crate::harness::backend::Backend;
use crate::harness::requests;
use crate::lua::plugin_folder::{PluginFolder, add_route};

const TIME_MAX: Duration = Duration::from_secs(30);

#[test]
fn requests_wait_at_the_same_time_and_end_when_their_client_leaves() {
    const CLIENTS: usize = 20;
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let methods = format!(
        "function Handler:init_worker() ngx.timer.at(600, function(early) kong.log.notice('early: ', early) end) end
         function Handler:access() kong.response.exit(200, ngx.socket.connect('127.0.0.1', {}):receive()) end",
        server.local_addr().unwrap().port()
    );
    let (folder, backend) = (PluginFolder::new().with("waiting", &methods, ""), Backend::responding_ok());
    let mut node = folder.start(&[("nginx_worker_processes", "1")]);
    add_route(&node, "waiting", &backend.url(), &[("waiting", json!({}))]);
    add_route(&node, "other", &backend.url(), &[]);
    let begin = |_| {
        let client = requests::begin(node.proxy, b"GET /waiting HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
        (client, server.accept().unwrap().0)
    };
    let mut waiting: Vec<_> = (0..CLIENTS).map(begin).collect();
    assert_eq!(node.status_of("/other"), 200);

    let (client, mut called) = waiting.remove(0);
    drop(client);
    called.set_read_timeout(Some(TIME_MAX)).unwrap();
    assert_eq!(called.read(&mut [0]).unwrap(), 0, "the plugin's socket closes");
    for (number, (mut client, mut called)) in waiting.into_iter().enumerate().rev() {
        writeln!(called, "for {number}").unwrap();
        let mut response = String::new();
        client.read_to_string(&mut response).unwrap();
        assert!(response.ends_with(&format!("for {number}")), "{response}");
    }
    assert_eq!(node.stop(TIME_MAX), Some(0));
    assert!(node.log().contains("early: true"), "{}", node.log());
}

#[test]
fn a_plugin_that_loops_or_hoards_fails_one_request() {
    let methods = "function Handler:init_worker() self.started = 'started' end
        local harms = {
          loop = function() while true do pcall(function() while true do end end) end end,
          hoard = function() hoard = {} while true do hoard[#hoard + 1] = ('x'):rep(1e4) .. #hoard end end,
          timers = function() while true do assert(ngx.timer.at(600, type)) end end,
        }
        function Handler:access()
          (harms[kong.request.get_query_arg('harm')] or type)(1)
          kong.response.exit(200, self.started)
        end";
    let (folder, backend) = (PluginFolder::new().with("harmful", methods, ""), Backend::responding_ok());
    let node = folder.start(&[("nginx_worker_processes", "1"), ("lua_memory_limit", "16m"), ("lua_time_limit", "1s")]);
    add_route(&node, "a", &backend.url(), &[("harmful", json!({}))]);
    for (harm, line) in [("loop", 4), ("hoard", 5), ("timers", 6)] {
        assert_eq!(node.status_of(&format!("/a?harm={harm}")), 500, "{harm}");
        let logged = format!("handler.lua:{line}: ");
        node.wait_for_log(&logged);
        assert_eq!(node.log().matches(&logged).count(), 1, "{}", node.log());
        assert_eq!(node.get(node.proxy, "/a").unwrap().text(), "started", "after {harm}");
    }
}
