//! `tidegate demo`: the printed commands must work, and no process, file or port may remain after it ends.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, UdpSocket};
use std::path::Path;
use std::process::{ChildStdout, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

use crate::harness::claim::Claim;
use crate::harness::clock::{Clock, HOUR, MINUTE};
use crate::harness::process::{Running, program};
use crate::harness::signal::{self, Signal};
use crate::harness::time_limits::in_time;
use crate::scenario::client::Client;

/// Maximum time for each wait.
const WAIT_MAX: Duration = Duration::from_secs(90);
/// Text in the last line of the guide. The demo prints it when all regions are ready.
const GUIDE_END: &str = "Ctrl-C ends all of it";

/// Waits until no other demo runs. Two demos that start at the same time may select the same ports.
pub fn claim_demo_ports() -> Claim {
    Claim::wait_for("demo")
}

/// A demo that creates its files in a temporary folder of the test.
pub struct Demo {
    child: Running,
    stdout: BufReader<ChildStdout>,
    folder: TempDir,
    /// Lines of its output that were read so far.
    output: Vec<String>,
    clock: Clock,
    _ports: Claim,
}

impl Demo {
    fn start() -> Self {
        Self::start_with(Clock::default())
    }

    fn start_with(clock: Clock) -> Self {
        let ports = claim_demo_ports();
        let folder = tempfile::tempdir().unwrap();
        let mut command = Command::new(program());
        // Settings as for another node on this machine. The demo must ignore them.
        command.env("TMPDIR", folder.path()).env("KONG_DATABASE", "postgres").env("TIDEGATE_NODE_ID", "other");
        command.envs([clock.variable()]);
        let mut child = command.arg("demo").stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let stdout = BufReader::new(child.stdout.take().unwrap());
        Self { child: Running(child), stdout, folder, output: Vec::new(), clock, _ports: ports }
    }

    /// Starts a demo and waits until all regions are ready.
    pub fn started(clock: Clock) -> Self {
        let mut demo = Self::start_with(clock);
        demo.read_until(GUIDE_END);
        demo
    }

    /// Returns the ports of the proxy and the Admin API of each region.
    pub fn ports(&self) -> Vec<u16> {
        ports_of(&self.output)
    }

    /// Reads output until a line contains `text`.
    fn read_until(&mut self, text: &str) {
        loop {
            let mut line = String::new();
            let length = self.stdout.read_line(&mut line).unwrap();
            assert!(length > 0, "the demo ended before it printed {text:?}:\n{}", self.output.concat());
            self.output.push(line);
            if self.output.last().unwrap().contains(text) {
                return;
            }
        }
    }

    /// Returns the shell commands in the output, which are indented by four spaces.
    fn shell_commands(&self) -> Vec<String> {
        let lines = self.output.iter().filter_map(|line| line.strip_prefix("    "));
        lines.map(|line| line.trim_end().to_owned()).collect()
    }

    fn signal(&self, signal: Signal) {
        signal::send(self.child.0.id(), signal);
    }

    /// Waits for the process to end. Returns its exit code and its error output.
    fn wait(&mut self) -> (Option<i32>, String) {
        let status = self.child.0.wait().unwrap();
        let stderr = std::io::read_to_string(self.child.0.stderr.take().unwrap()).unwrap();
        (status.code(), stderr)
    }

    /// Waits until all processes and files of the demo are gone, and all `ports` are free.
    fn assert_cleaned_up(&self, ports: &[u16]) {
        let start = Instant::now();
        let left = |folder: &Path| {
            let files = std::fs::read_dir(folder).unwrap().count();
            let taken = ports.iter().filter(|port| {
                TcpListener::bind(("127.0.0.1", **port)).is_err() || UdpSocket::bind(("127.0.0.1", **port)).is_err()
            });
            (processes_of(folder), files, taken.count())
        };
        loop {
            let left = left(self.folder.path());
            if left == (Vec::new(), 0, 0) {
                return;
            }
            assert!(in_time(start.elapsed(), WAIT_MAX), "the demo left (processes, files, ports): {left:?}");
            sleep(Duration::from_millis(10));
        }
    }
}

/// Returns the ids of processes with `folder` on their command line, which are the regions of a demo.
fn processes_of(folder: &Path) -> Vec<String> {
    let folder = folder.to_string_lossy().into_owned();
    let mut found = Vec::new();
    for entry in std::fs::read_dir("/proc").unwrap().flatten() {
        let line = std::fs::read(entry.path().join("cmdline")).unwrap_or_default();
        if String::from_utf8_lossy(&line).contains(&folder) {
            found.push(entry.file_name().to_string_lossy().into_owned());
        }
    }
    found
}

/// Runs a command in a shell and returns its output.
fn run_shell(line: &str) -> String {
    let output = Command::new("sh").args(["-c", line]).output().unwrap();
    let err = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{line}: {} {err}", output.status);
    String::from_utf8(output.stdout).unwrap()
}

fn json(line: &str) -> Value {
    let text = run_shell(line);
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{line}: {error}: {text}"))
}

/// Returns the value of a header from the output of `curl -i`.
fn header(response: &str, name: &str) -> String {
    let mut lines = response.lines().filter_map(|line| line.split_once(": "));
    let found = lines.find(|(found, _)| found.eq_ignore_ascii_case(name));
    found.map(|(_, value)| value.trim().to_owned()).unwrap_or_default()
}

/// Returns the loopback ports in `lines`, in the order of their first occurrence.
fn ports_of(lines: &[String]) -> Vec<u16> {
    let mut ports = Vec::new();
    for part in lines.iter().flat_map(|line| line.split("127.0.0.1:").skip(1)) {
        let digits: String = part.chars().take_while(char::is_ascii_digit).collect();
        let port = digits.parse().unwrap();
        if !ports.contains(&port) {
            ports.push(port);
        }
    }
    ports
}

/// Runs the command `load`, which sends 15 requests to use up a limit of 10 requests per minute. Returns the number of
/// responses with status 200 and with status 429.
///
/// The limit is exact only if each region has received the latest counts of the others. So the command pauses after each
/// request until that is the case.
fn use_up_the_limit(demo: &Demo, load: &str) -> (usize, usize) {
    let paced = format!("curl() {{ command curl \"$@\"; read -r _; }}; {load}");
    let mut shell =
        Command::new("sh").args(["-c", &paced]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let admin_ports: Vec<u16> = demo.ports().into_iter().skip(1).step_by(2).take(3).collect();
    let (mut admitted, mut refused, start) = (0, 0, Instant::now());
    for line in BufReader::new(shell.stdout.take().unwrap()).lines().map(Result::unwrap) {
        admitted += usize::from(line.ends_with(" 200"));
        refused += usize::from(line.ends_with(" 429"));
        // A region lists a counter by name only after a request of its own.
        while admitted >= 3 && admin_ports.iter().any(|port| requests_of_ann(*port) < admitted as u64) {
            assert!(start.elapsed() < MINUTE, "not all regions count {admitted} requests");
            sleep(Duration::from_millis(10));
        }
        writeln!(shell.stdin.as_ref().unwrap()).unwrap();
    }
    assert!(shell.wait().unwrap().success(), "{load}");
    (admitted, refused)
}

/// Returns the number of requests that count against Ann's limit in the region with this port of the Admin API.
fn requests_of_ann(port: u16) -> u64 {
    let mut admin = Client::new(([127, 0, 0, 1], port).into(), false);
    let listed = admin.call("GET", "/cluster/limits?size=1000", &[], "").json().unwrap();
    let row = listed["data"].as_array().unwrap().iter().find(|row| row["identifier"] == "ann" && row["limit"] == 10);
    row.map_or(0, |row| row["own"].as_u64().unwrap() + row["remote"].as_u64().unwrap())
}

#[test]
fn the_printed_commands_work() {
    let mut demo = Demo::started(Clock::default());
    assert_eq!(demo.output[0], format!("Console: http://localhost:{}/console\n", demo.ports()[1]));
    let shell_commands = demo.shell_commands();
    let [
        load,
        limited_request,
        request_without_key,
        list_limits,
        reset,
        change_limit,
        sliding,
        strict,
        explain,
        top,
        bad_rollout,
        lose_app,
        lose_region,
    ] = &shell_commands[..]
    else {
        panic!("{shell_commands:?}")
    };

    demo.read_until("Failed requests: ");
    let mistake = demo.output[demo.output.len() - 2..].concat();
    assert!(mistake.contains("it is aborted: on the node fra") && mistake.contains("got 401"), "{mistake}");
    assert!(mistake.contains(" in fra, 0 in iad, 0 in syd.") && !mistake.contains(": 0 in fra"), "{mistake}");

    let [proxy, admin] = [0, 1].map(|at| format!("http://127.0.0.1:{}", demo.ports()[at]));
    let routes = json(&format!("{} routes --check --json --admin {admin}", Path::new(&program()).display()));
    assert!(routes["data"].as_array().unwrap().iter().all(|route| route["forgeable_headers"][0].is_null()), "{routes}");
    let received = json(&format!("curl -s {proxy}/news/shop/cart -H 'X-Consumer-Username: ann'"));
    assert!(received["request"] == "GET /news/shop/cart" && received["consumer"].is_null(), "{received}");

    demo.clock.reserve(3 * MINUTE, HOUR);
    demo.clock.next_window(MINUTE);
    // It concerns only the shop, so the other commands run meanwhile.
    let bad_rollout = format!("{bad_rollout}; echo status $?");
    let watching = std::thread::spawn(move || run_shell(&bad_rollout));
    assert_eq!(use_up_the_limit(&demo, load), (10, 5));
    let refused = run_shell(limited_request);
    assert!(refused.starts_with("HTTP/1.1 429 "), "{refused}");
    assert_eq!(header(&refused, "ratelimit-remaining"), "0", "{refused}");
    assert!(run_shell(request_without_key).starts_with("HTTP/1.1 401 "));

    // A limit of the shop may be used up as well, and stand first.
    assert!(run_shell(list_limits).lines().any(|line| line.starts_with("ann ")));
    let listed = json(&format!("{list_limits} --json"));
    let row = listed["data"].as_array().unwrap().iter().find(|row| row["identifier"] == "ann" && row["limit"] == 10);
    let row = row.unwrap_or_else(|| panic!("{listed}"));
    assert_eq!(row["period"], "minute", "{listed}");
    assert_eq!(row["own"].as_u64().unwrap() + row["remote"].as_u64().unwrap(), 10, "{listed}");

    let usage = json(&format!("{reset} --json"));
    let row = usage["data"].as_array().unwrap().iter().find(|row| row["plugin"]["instance_name"] == "ann-limit");
    assert_eq!(row.map(|row| (&row["used"], &row["remaining"])), Some((&0.into(), &10.into())), "{usage}");

    // Without its pauses, the command sends 36 requests within a few windows.
    let statuses = run_shell(&sliding.replace("sleep 0.5", "true"));
    assert!(statuses.starts_with("200 ") && statuses.contains("429"), "{statuses}");
    let statuses = run_shell(strict);
    let count = |status: &str| {
        statuses.lines().find_map(|line| line.strip_suffix(status)?.trim().parse::<u32>().ok()).unwrap_or(0)
    };
    assert!((1..=5).contains(&count("200")) && count("200") + count("429") == 30, "{statuses}");

    assert_eq!(run_shell(change_limit), "200\n");
    // The change applies at once on the node that received the write, and shortly afterwards on the other nodes.
    let start = Instant::now();
    while header(&run_shell(limited_request), "x-ratelimit-limit-minute") != "100" {
        assert!(in_time(start.elapsed(), WAIT_MAX), "the change is not applied on the other nodes");
    }

    assert!(run_shell(explain).contains("plugin     key-auth"));
    // `top` counts complete seconds only.
    while !run_shell(top).contains("hello") {
        assert!(in_time(start.elapsed(), WAIT_MAX), "top does not show the route");
    }

    let watched = watching.join().unwrap();
    assert!(watched.contains("is aborted: on the node fra") && watched.ends_with("status 2\n"), "{watched}");

    let answers = run_shell(lose_app);
    let apps: Vec<Value> = answers.lines().map(|line| serde_json::from_str(line).unwrap_or_default()).collect();
    assert!(apps.len() == 2 && apps[0]["app"] == "fra", "{answers}");
    assert!(apps[1]["app"] == "iad" || apps[1]["app"] == "syd", "{answers}");
    demo.read_until("the app in fra has ended (signal: 9 (SIGKILL))");

    run_shell(lose_region.split(';').next().unwrap());
    demo.read_until("iad has ended (signal: 9 (SIGKILL)). Its last lines:");
    let view = json(&format!("{} --json", lose_region.split("; ").last().unwrap()));
    assert_eq!(view["nodes"].as_array().unwrap().len(), 3, "{view}");

    demo.signal(Signal::INT);
    demo.read_until("Nothing is left of them.");
    assert_eq!(demo.wait(), (Some(0), String::new()));
    demo.assert_cleaned_up(&ports_of(&demo.output));
}

#[test]
fn a_demo_terminated_during_startup_cleans_up() {
    for signal in [Signal::TERM, Signal::INT, Signal::HUP] {
        let mut demo = Demo::start();
        demo.read_until("Starting three regions");
        demo.signal(signal);
        assert_eq!(demo.wait(), (Some(0), String::new()), "{signal:?}");
        demo.assert_cleaned_up(&[]);
    }
}

#[test]
fn a_killed_demo_cleans_up() {
    for point in ["Starting three regions", GUIDE_END] {
        let mut demo = Demo::start();
        demo.read_until(point);
        while processes_of(demo.folder.path()).is_empty() {}
        demo.signal(Signal::KILL);
        demo.wait();
        demo.assert_cleaned_up(&ports_of(&demo.output));
    }
}

#[test]
fn a_region_that_exits_during_startup_ends_the_demo_with_a_reason() {
    let mut demo = Demo::start();
    demo.read_until("Starting three regions");
    let region = loop {
        if let Some(pid) = processes_of(demo.folder.path()).pop() {
            break pid;
        }
    };
    signal::send(region.parse().unwrap(), Signal::KILL);
    let (code, stderr) = demo.wait();
    assert_eq!(code, Some(1), "{stderr}");
    assert!(stderr.contains("has ended (signal: 9 (SIGKILL)). Its last lines:"), "{stderr}");
    demo.assert_cleaned_up(&[]);
}
