//! Commands on a pseudo-terminal, which the program `script` provides.

use std::fs::File;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use crate::harness::process::{Node, Running, START_LIMIT, program};
use crate::harness::signal::{self, Signal};
use crate::harness::tools;

const NO_SETTINGS: [(&str, &str); 0] = [];
/// Leaves the alternate screen, and shows the cursor.
const RESTORE: &str = "\u{1b}[?1049l\u{1b}[?25h";

/// A shell on a terminal of 80 by 24 characters, with the settings of a node and the program in `$PROGRAM`.
struct TerminalSession {
    script: Running,
    output: PathBuf,
}

impl TerminalSession {
    fn start(node: &Node, line: &str) -> Self {
        let output = node.prefix().join("terminal");
        let mut command = Command::new(tools::program("script"));
        command.envs(node.command("").get_envs().filter_map(|(name, value)| Some((name, value?))));
        command.envs([("TERM", "xterm"), ("SHELL", "/bin/sh")]).env("PROGRAM", program()).current_dir(node.prefix());
        command.args(["-qefc", &format!("stty cols 80 rows 24; {line}; echo status $?; stty -a"), "/dev/null"]);
        let script = command.stdin(Stdio::piped()).stdout(File::create(&output).unwrap()).spawn().unwrap();
        Self { script: Running(script), output }
    }

    /// Waits until the terminal has received `text`, and returns all that it has received.
    fn wait_for(&self, node: &mut Node, text: &str) -> String {
        let received = || String::from_utf8_lossy(&std::fs::read(&self.output).unwrap()).into_owned();
        node.wait_for(&format!("the terminal lacks {text:?}"), START_LIMIT, |_| received().contains(text));
        received()
    }
}

#[test]
fn top_restores_the_terminal_after_q_and_after_signals() {
    let mut node = Node::started(NO_SETTINGS);
    for ending in [None, Some(Signal::TERM), Some(Signal::HUP)] {
        let line = r#"sh -c 'echo $$ > top.pid; exec "$PROGRAM" top --window 900'"#;
        let mut session = TerminalSession::start(&node, line);
        session.wait_for(&mut node, "REQ/S▼");
        node.get(node.proxy, "/").unwrap();
        session.wait_for(&mut node, "route)");
        let pid = std::fs::read_to_string(node.prefix().join("top.pid")).unwrap();
        match ending {
            Some(signal) => signal::send(pid.trim().parse().unwrap(), signal),
            None => session.script.0.stdin.as_mut().unwrap().write_all(b"q").unwrap(),
        }
        let received = session.wait_for(&mut node, "icanon");
        let is_restored = received.contains(&format!("{RESTORE}status 0")) && !received.contains("-icanon");
        assert!(is_restored, "{ending:?}: {received:?}");
    }
}

#[test]
fn an_import_shows_its_progress_only_on_a_terminal() {
    let mut node = Node::new(NO_SETTINGS);
    std::fs::write(node.prefix().join("a.yml"), "_format_version: '3.0'\nconsumers: [{username: ann}]\n").unwrap();
    let output = node.command("config db_import a.yml").current_dir(node.prefix()).output().unwrap();
    assert!(output.stderr.starts_with(b"Imported 1 entities"), "{output:?}");
    let session = TerminalSession::start(&node, r#""$PROGRAM" config db_import a.yml"#);
    let received = session.wait_for(&mut node, "status ");
    assert!(received.contains("writing 1 entities") && received.contains("status 0"), "{received:?}");
}
