//! A million monthly counters fit onto the disk and into PostgreSQL, and outlast their node.

mod capacity {
    use std::io::{BufRead, BufReader};

    use serde_json::json;

    use crate::harness::postgres::Server;
    use crate::harness::process::{Node, START_LIMIT, settings_of};
    use crate::harness::requests;
    use crate::rate_limits::lasting::replace;

    const COUNTERS: u64 = 1_000_000;
    const LIMIT: u64 = 1_000;
    /// Number of requests that are sent together.
    const BATCH: u64 = 100;
    /// Maximum size in bytes of the file, and of the table. The table has a baseline of 37 MB, and grows between merges.
    const STORED_LEN_MAX: u64 = 150_000_000;

    /// Sends one request for each counter, and checks that it is the `nth` one.
    fn count_all(node: &Node, nth: u64) {
        let request = |id| format!("HEAD / HTTP/1.1\r\nHost: a\r\nX-Id: {id}\r\n\r\n");
        for first in (0..COUNTERS).step_by(BATCH as usize) {
            let connection = requests::begin(node.proxy, String::from_iter((first..first + BATCH).map(request)));
            let lines = BufReader::new(connection).lines().map(Result::unwrap);
            let remaining = lines.filter_map(|line| line.strip_prefix("RateLimit-Remaining: ")?.parse::<u64>().ok());
            assert_eq!(Vec::from_iter(remaining.take(BATCH as usize)), [LIMIT - nth; BATCH as usize], "from {first}");
        }
    }

    #[test]
    #[ignore = "suite capacity: sends three million requests"]
    fn a_million_counters_are_kept_on_the_disk_and_in_the_database() {
        let database = Server::shared().create_database();
        let mut node = Node::new(settings_of(&database));
        // After this time a node serves without its counts, and a busy machine loads them slowly.
        node.change_setting("cluster_join_timeout", "60");
        node.start_ready();
        let config = json!({ "month": LIMIT, "policy": "cluster", "limit_by": "header", "header_name": "x-id" });
        node.admin_ok("POST", "/routes", &json!({ "paths": ["/"] }));
        node.admin_ok("POST", "/plugins", &json!({ "name": "rate-limiting", "config": config }));
        node.admin_ok("POST", "/plugins", &json!({ "name": "request-termination", "config": { "status_code": 200 } }));
        count_all(&node, 1);
        node.stop(START_LIMIT);
        node = node.into_ready();
        count_all(&node, 2);

        let file_len = std::fs::metadata(node.prefix().join("counts")).unwrap().len();
        let table_len: u64 = database.sql("SELECT pg_total_relation_size('counts')").parse().unwrap();
        println!("file {file_len} bytes, table {table_len} bytes, memory {:.0} MB", node.memory().peak_mb);
        assert!(file_len.max(table_len) <= STORED_LEN_MAX);

        node.stop(START_LIMIT);
        replace(&mut node);
        count_all(&node.into_ready(), 3);
    }
}
