//! `proxy-cache` does not hold up the requests whose responses it cannot reuse.

use std::io::Read;

use crate::plugins::cached_service::{CachedService, FRESH, LIMIT, ServiceRequest, summary};

const NO_STORE: &str = "Cache-Control: no-store\r\n";

/// Sends three rounds of simultaneous requests, and answers a round only when all its requests are at the service.
/// `target`: returns that of a round. `header`: returns that of a client. `lines`: the headers of the responses.
fn check_rounds(clients: usize, target: fn(usize) -> String, header: fn(usize) -> (&'static str, String), lines: &str) {
    let service = CachedService::start(&[]);
    // Other paths of the route are cached.
    service.fetch("GET /products", &[], (200, FRESH, "list"));
    for round in 0..3 {
        let begin = |client| {
            let (name, value) = header(client);
            service.begin(&format!("GET {}", target(round)), &[(name, value.as_str()), ("If-None-Match", "\"old\"")])
        };
        let responses: Vec<_> = (0..clients).map(begin).collect();
        let requests: Vec<_> = (0..clients).map(|_| service.next()).collect();
        // A request waits only for a fill, and a fill lacks the condition of its client.
        let fills = requests.iter().filter(|request| !request.head.contains("if-none-match")).count();
        assert!(round == 0 || fills == 0, "{fills} fills in round {round}");

        for request in requests {
            request.answer(200, lines, "event");
        }
        for response in responses {
            assert_eq!(summary(response), "200 Bypass event");
        }
    }
}

fn any_type(_: usize) -> (&'static str, String) {
    ("Accept", "*/*".to_owned())
}

fn assert_closed(mut request: ServiceRequest) {
    request.stream.set_read_timeout(Some(LIMIT / 2)).unwrap();
    let read = request.stream.read(&mut [0]).map_err(|error| error.kind());
    assert!(matches!(read, Ok(0) | Err(std::io::ErrorKind::ConnectionReset)), "{read:?}");
}

#[test]
fn long_polls_with_a_new_cursor_are_all_held_by_the_service() {
    check_rounds(10, |round| format!("/poll?since={round}"), any_type, NO_STORE);
}

#[test]
fn all_clients_that_wait_for_the_next_event_get_it() {
    check_rounds(10, |_| "/next".to_owned(), any_type, NO_STORE);
}

#[test]
fn reports_with_a_new_query_run_side_by_side() {
    check_rounds(6, |round| format!("/accounts/{round}/report?month={round}"), any_type, NO_STORE);
}

#[test]
fn users_with_different_cookies_run_side_by_side() {
    check_rounds(6, |round| format!("/search?q={round}"), |client| ("Cookie", format!("session={client}")), NO_STORE);
}

#[test]
fn streams_of_events_with_a_late_head_run_side_by_side() {
    let lines = format!("{NO_STORE}Content-Type: text/event-stream\r\n");
    check_rounds(6, |round| format!("/events?after={round}"), |_| ("Accept", "text/event-stream".to_owned()), &lines);
}

#[test]
fn the_service_sees_the_client_of_a_long_poll_leave() {
    let service = CachedService::start(&[]);
    for round in 0..2 {
        let client = service.open(&format!("/jobs?after={round}"));
        let poll = service.next();
        drop(client);
        assert_closed(poll);
        assert_eq!(service.fetch("GET /jobs?after=9", &[], (200, NO_STORE, "job")), "200 Bypass job");
    }
}
