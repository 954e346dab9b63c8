//! Plays recorded scenarios (`tests/scenarios/*.json`) against a node.
//!
//! A scenario is a list of steps. A step sends a request, or texts without HTTP (`TALK`), and lists expectations about
//! the response and about the requests that the upstreams received. Other steps wait: for a time (`WAIT`, `ALIGN`), for
//! a request to an upstream (`SEEN`), or for a line in a file that the node writes (`FILE`). `{name}` in a step is
//! replaced by the value of a variable.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::{Map, Value};
use uuid::Uuid;

use crate::harness::clock::{Clock, HOUR, MINUTE};
use crate::harness::time_limits::in_time;
use crate::scenario::client::{Client, RequestError, Response};
use crate::scenario::expectations::{
    check_any_request, check_last_request, check_log_file, check_request_counts, check_response,
};
use crate::scenario::matching::{MatchResult, Mismatch};
use crate::scenario::request::headers_and_body;
use crate::scenario::saved::save;
use crate::scenario::text::{http_date, sign, substitute, text_of};
use crate::scenario::upstream::Upstream;

/// Time limit for each request.
const REQUEST_LIMIT: Duration = Duration::from_secs(10);
/// Time limit for requests after one has timed out, and for those that delete entities after a failure.
const CLEANUP_LIMIT: Duration = Duration::from_secs(2);
/// Pause before a failed check is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// Time limit for waiting until an upstream has received a request, or until a file has a line, if the step has no
/// `settle_s`.
const RECORD_LIMIT: Duration = Duration::from_secs(5);
/// Time limit of a wait in a scenario that is expected to fail.
const FAILURE_WAIT: Duration = Duration::from_millis(500);

/// Values of the variables in a scenario, by name.
pub type Variables = HashMap<String, String>;

/// Plays scenarios one after another.
pub struct Player {
    /// A client for each listener, by the name that the scenarios use: `admin`, `proxy`, `proxytls` and `status` of a
    /// node, `stream` and `streamtls` of its stream proxy, `dbless` and `dblessproxy` of a second node without a
    /// database.
    pub clients: BTreeMap<&'static str, Client>,
    pub upstream: Upstream,
    /// The clock of the node with a database.
    pub clock: Clock,
    /// Whether the current scenario is expected to fail. Then its steps do not wait for conditions, because each wait
    /// would last until its limit.
    pub expects_failure: bool,
}

/// The reason why a step failed.
enum StepError {
    Mismatch(String),
    RequestError(RequestError),
}

impl From<Mismatch> for StepError {
    fn from(mismatch: Mismatch) -> Self {
        Self::Mismatch(mismatch.0)
    }
}

impl Player {
    /// Plays a scenario. Returns `None` if all expectations were met, otherwise the first failure.
    pub fn play(&mut self, scenario: &Value) -> Option<String> {
        let steps = scenario["steps"].as_array().expect("a scenario has steps");
        if let Some(name) = listeners_of(scenario).find(|name| !self.clients.contains_key(*name)) {
            return Some(format!("the listener {name} does not exist"));
        }
        let mut variables = self.initial_variables();
        let saved_names: Vec<&String> =
            steps.iter().filter_map(|step| step["save"].as_object()).flat_map(Map::keys).collect();
        self.upstream.clear();
        let mut created = Vec::new();
        let (mut failure, mut timed_out) = (None, false);
        for (number, step) in steps.iter().enumerate() {
            let line = step["do"].as_str().expect("a step has a line");
            let has_missing_variable =
                saved_names.iter().any(|name| line.contains(&format!("{{{name}}}")) && !variables.contains_key(*name));
            if failure.is_some() && (step["always"] != true || has_missing_variable) {
                continue;
            }
            let limit = if timed_out { CLEANUP_LIMIT } else { REQUEST_LIMIT };
            let Err(error) = self.play_step(step, &mut variables, &mut created, limit) else { continue };
            let (text, now_timed_out) = match error {
                StepError::Mismatch(text) => (text, false),
                StepError::RequestError(request_error) => (request_error.text, request_error.timed_out),
            };
            timed_out |= now_timed_out;
            failure
                .get_or_insert_with(|| format!("step {} ({}): {text}", number + 1, substitute_text(line, &variables)));
        }
        if failure.is_some() && !timed_out {
            self.delete_created(&created);
        }
        failure
    }

    fn initial_variables(&self) -> Variables {
        let up = &self.upstream;
        let mut variables = Variables::new();
        let mut put = |name: &str, value: String| variables.insert(name.to_owned(), value);
        put("uniq", format!("u{}", &Uuid::new_v4().simple().to_string()[..10]));
        for name in ["uuid", "uuid2", "uuid3"] {
            put(name, Uuid::new_v4().to_string());
        }
        for (i, port) in up.http_ports.iter().enumerate() {
            let tail = if i == 0 { String::new() } else { (i + 1).to_string() };
            put(&format!("upstream{tail}"), format!("127.0.0.1:{port}"));
            put(&format!("upstream{tail}_host"), "127.0.0.1".to_owned());
            put(&format!("upstream{tail}_port"), port.to_string());
        }
        for (name, port) in &up.other_ports {
            put(name, port.to_string());
        }
        for (listener, client) in &self.clients {
            put(&format!("{listener}_host"), client.address.ip().to_string());
            put(&format!("{listener}_port"), client.address.port().to_string());
        }
        variables.extend(certificates_and_keys());
        variables
    }

    /// Deletes the entities that a failed scenario has created.
    fn delete_created(&mut self, created: &[String]) {
        for path in created.iter().rev() {
            if self.client("admin").request("DELETE", path, &[], b"", CLEANUP_LIMIT).is_err() {
                return;
            }
        }
    }

    fn play_step(
        &mut self,
        step: &Value,
        variables: &mut Variables,
        created: &mut Vec<String>,
        limit: Duration,
    ) -> Result<(), StepError> {
        let line = step["do"].as_str().unwrap_or_default();
        let words: Vec<&str> = line.splitn(3, ' ').collect();
        match words[0] {
            "WAIT" => sleep(Duration::from_millis(words[1].parse().expect("milliseconds"))),
            "ALIGN" => {
                self.clock.reserve(Duration::from_secs_f64(words[2].parse().expect("seconds")), period(words[1]))
            }
            "SEEN" => {
                let (path, expect) = (substitute_text(words[1], variables), substitute(&step["expect"], variables));
                self.wait_for_upstream_request(&path, &expect["upstream"], settle_time(step))?;
            }
            "FILE" => {
                let (path, expect) = (substitute_text(words[1], variables), substitute(&step["expect"], variables));
                self.retry(settle_time(step).unwrap_or(RECORD_LIMIT), || {
                    check_log_file(&expect, &std::fs::read_to_string(&path).unwrap_or_default())
                })?;
            }
            _ => self.send_until_expected(step, &words, variables, created, limit)?,
        }
        Ok(())
    }

    /// Sends the step's request repeatedly until its expectations are met or its `settle_s` has passed.
    fn send_until_expected(
        &mut self,
        step: &Value,
        words: &[&str],
        variables: &mut Variables,
        created: &mut Vec<String>,
        limit: Duration,
    ) -> Result<(), StepError> {
        let (start, limit_of_settling) = (Instant::now(), settle_time(step).unwrap_or_default());
        let response = loop {
            match self.send_and_check(step, words, variables, created, limit) {
                Ok(response) => break response,
                Err(StepError::RequestError(request_error)) if request_error.timed_out => {
                    return Err(StepError::RequestError(request_error));
                }
                Err(error) if self.is_over(start, limit_of_settling) => return Err(error),
                Err(_) => sleep(RETRY_INTERVAL),
            }
        };
        Ok(save(step, &response, variables)?)
    }

    fn send_and_check(
        &mut self,
        step: &Value,
        words: &[&str],
        variables: &mut Variables,
        created: &mut Vec<String>,
        limit: Duration,
    ) -> Result<Response, StepError> {
        let (method, listener) = (words[0], words[1]);
        let now_s = self.clock.now().as_secs();
        variables.insert("now".to_owned(), now_s.to_string());
        variables.insert("http_date".to_owned(), http_date(now_s));
        let first = self.upstream.position();
        let mut last = None;
        for i in 1..=step["repeat"].as_u64().unwrap_or(1) {
            variables.insert("i".to_owned(), i.to_string());
            let path = substitute_text(words.get(2).copied().unwrap_or_default(), variables);
            let position = self.upstream.position();
            let response =
                self.send(step, method, listener, &path, variables, limit).map_err(StepError::RequestError)?;
            record_created(method, listener, &path, &response, created);
            last = Some((response, position));
        }
        let (response, position) = last.ok_or_else(|| StepError::Mismatch("repeat is 0".to_owned()))?;
        let expect = substitute(&step["expect"], variables);
        check_response(&expect, &response)?;
        if let Some(want) = expect.get("upstream") {
            check_last_request(want, &self.upstream.since(position), &response)?;
        }
        self.check_certificate(&expect, listener)?;
        check_request_counts(&expect["tally"], &self.upstream.since(first))?;
        Ok(response)
    }

    /// Repeats a check until it succeeds or `limit` has passed, and returns its last result.
    fn retry(&self, limit: Duration, check: impl Fn() -> MatchResult) -> MatchResult {
        let start = Instant::now();
        loop {
            match check() {
                Err(_) if !self.is_over(start, limit) => sleep(RETRY_INTERVAL),
                result => return result,
            }
        }
    }

    /// Whether a step that began to wait at `start` must stop waiting for its expectations.
    fn is_over(&self, start: Instant, limit: Duration) -> bool {
        let elapsed = start.elapsed();
        if self.expects_failure { elapsed >= limit.min(FAILURE_WAIT) } else { !in_time(elapsed, limit) }
    }

    fn client(&mut self, listener: &str) -> &mut Client {
        self.clients.get_mut(listener).expect("`play` has checked the names of the listeners")
    }

    fn send(
        &mut self,
        step: &Value,
        method: &str,
        listener: &str,
        path: &str,
        variables: &Variables,
        limit: Duration,
    ) -> Result<Response, RequestError> {
        let client = self.client(listener);
        let sni = step["sni"].as_str().map(|text| substitute_text(text, variables));
        client.set_server_name(sni);
        if method == "RAW" {
            return client.raw(&substitute_text(step["raw"].as_str().unwrap_or_default(), variables), limit);
        }
        if method == "TALK" {
            let texts = substitute(&step["send"], variables);
            let texts: Vec<_> = texts.as_array().into_iter().flatten().map(text_of).collect();
            return Ok(client.talk(&texts));
        }
        let (mut headers, body) = headers_and_body(step, variables);
        if step["hmac"].is_object() {
            let authority = client.address.to_string();
            let request_line = format!("{method} {path} {}", client.version());
            let value = sign(&substitute(&step["hmac"], variables), &request_line, &headers, &authority);
            headers.push(("Authorization".to_owned(), value));
        }
        client.request(method, path, &headers, &body, limit)
    }

    fn check_certificate(&mut self, expect: &Value, listener: &str) -> Result<(), Mismatch> {
        let Some(text) = expect["certificate"].as_str() else { return Ok(()) };
        let shown = &self.client(listener).certificate;
        if shown.windows(text.len()).any(|part| part == text.as_bytes()) {
            return Ok(());
        }
        Err(Mismatch(format!("the server's certificate does not name {text}")))
    }

    /// Waits until the upstreams have received a matching request for `path`. If `want` is null, no request may arrive
    /// within the time limit.
    fn wait_for_upstream_request(&self, path: &str, want: &Value, wait: Option<Duration>) -> MatchResult {
        let limit = wait.unwrap_or(RECORD_LIMIT);
        let check = || check_any_request(want, &self.upstream.since(0), path);
        if want.is_null() {
            let start = Instant::now();
            while check().is_ok() && !self.is_over(start, limit) {
                sleep(RETRY_INTERVAL);
            }
            return check();
        }
        self.retry(limit, check)
    }
}

/// Returns the names of the listeners that a scenario addresses.
pub fn listeners_of(scenario: &Value) -> impl Iterator<Item = &str> {
    let lines = scenario["steps"].as_array().into_iter().flatten().filter_map(|step| step["do"].as_str());
    lines.filter_map(|line| {
        let mut words = line.split(' ');
        let is_request = !matches!(words.next()?, "WAIT" | "ALIGN" | "SEEN" | "FILE");
        words.next().filter(|_| is_request)
    })
}

/// Returns the files of `tests/scenarios/pki` as variables: `ca.pem` is `pki_ca`, and `client.key` is `pki_client_key`.
fn certificates_and_keys() -> impl Iterator<Item = (String, String)> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scenarios/pki");
    std::fs::read_dir(folder).expect("the folder pki").flatten().map(|entry| {
        let name = entry.file_name().to_string_lossy().replace(".pem", "").replace(".key", "_key");
        (format!("pki_{name}"), std::fs::read_to_string(entry.path()).expect("a readable file"))
    })
}

/// Returns the time within which the step's expectations must be met.
fn settle_time(step: &Value) -> Option<Duration> {
    step["settle_s"].as_f64().map(Duration::from_secs_f64)
}

fn substitute_text(text: &str, variables: &Variables) -> String {
    text_of(&substitute(&Value::String(text.to_owned()), variables))
}

/// Adds the path of the entity that a request has created to `created`, if it has created one.
fn record_created(method: &str, listener: &str, path: &str, response: &Response, created: &mut Vec<String>) {
    if listener != "admin" || !matches!(response.status, 200 | 201) || !matches!(method, "POST" | "PUT") {
        return;
    }
    let Some(id) = response.json().and_then(|entity| entity["id"].as_str().map(str::to_owned)) else { return };
    let base = path.split('?').next().unwrap_or_default().trim_end_matches('/');
    created.push(if method == "POST" { format!("{base}/{id}") } else { base.to_owned() });
}

fn period(name: &str) -> Duration {
    match name {
        "second" => Duration::from_secs(1),
        "minute" => MINUTE,
        "hour" => HOUR,
        "day" => 24 * HOUR,
        _ => panic!("the scenario aligns to {name:?}"),
    }
}

#[test]
fn conversations_in_lines_reach_the_upstreams() {
    let upstream = Upstream::start().expect("the upstreams start");
    let client = |name: &str, tls: bool| {
        let port = upstream.other_ports.iter().find(|(other, _)| *other == name).expect("a port of this name").1;
        Client::new(([127, 0, 0, 1], port).into(), tls)
    };
    let clients = BTreeMap::from([
        ("stream", client("line_port", false)),
        ("streamtls", client("tlsline_port", true)),
        ("proxy", client("dead_port", false)),
        ("proxytls", client("ldap_port", true)),
    ]);
    let scenario = serde_json::json!({"steps": [
        {"do": "TALK stream", "send": ["a {uniq}\n", "quit\n"],
            "expect": {"body": "1 a {uniq}\n1 quit\n", "end": "closed", "upstream": {"path": "/line", "body": "quit"}}},
        {"do": "TALK stream", "send": ["a\n"], "expect": {"end": "open"}},
        {"do": "TALK streamtls", "sni": "a.test", "send": ["b\n"], "expect": {"body": "3 b\n", "end": "open",
            "certificate": "upstream.test",
            "upstream": {"server": 3, "tls": {"sni": "a.test", "client": null, "version": "TLSv1.3"}}}},
        {"do": "TALK proxy", "send": ["a\n"], "expect": {"end": "refused"}},
        {"do": "TALK proxytls", "send": ["a\n"], "expect": {"end": "handshake failed"}},
        {"do": "SEEN /line", "expect": {"upstream": {"body": "a {uniq}"}}},
    ]});
    let mut player = Player { clients, upstream, clock: Clock::default(), expects_failure: false };
    assert_eq!(player.play(&scenario), None);
}
