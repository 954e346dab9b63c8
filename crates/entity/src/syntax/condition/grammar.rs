//! Parses the text of a condition, and says how to mend the usual syntax errors.

use std::panic::catch_unwind;
use std::sync::Mutex;
use std::sync::mpsc::{self, Receiver, Sender, SyncSender};
use std::thread;
use std::time::Duration;

use cel::common::ast::{IdedExpr, SourceInfo};
use cel::{Env, ParseError};
use tidegate_base::lock::Lock;

use crate::syntax::condition::mistake::Mistake;

/// Maximum depth of brackets and of chained operators. It bounds the stack of the parser and of all later steps.
const DEPTH_MAX: u16 = 24;

/// Size of the parser's stack in bytes. Without optimization, one level of brackets takes about 200 kB.
const STACK_BYTES: usize = 32 << 20;

/// Time without a text after which the parser's thread ends, and so frees its stack.
const IDLE_TIME_MAX: Duration = Duration::from_secs(1);

/// The queue of the parser's thread, while that thread runs. Each caller waits for its result, which bounds the queue.
static PARSER: Mutex<Option<Sender<ParseJob>>> = Mutex::new(None);

const ROUTE_SYNTAX: &str = "this is the syntax of route expressions and of Kong 3.14; in CEL, write";

/// The operators of route expressions, each with an example of its counterpart.
const ROUTE_OPERATORS: [(&str, &str); 6] = [
    ("^=", "http.path.startsWith('/api')"),
    ("=^", "http.path.endsWith('.json')"),
    ("~", "http.path.matches('^/v[0-9]+')"),
    ("contains ", "http.path.contains('admin')"),
    ("not in ", "!(http.method in ['GET', 'HEAD'])"),
    ("#", "a raw text as r'\\d+'"),
];

/// What the text begins with at the place of an error, and the fix.
const FIXES: [(&[&str], &str); 6] = [
    (&["="], "compare with == or !="),
    (&["and ", "AND ", "&"], "write && for 'and'"),
    (&["or ", "OR ", "|"], "write || for 'or'"),
    (&["/"], "put a text into quotes: '/health'"),
    (&["\"", "'"], "a text needs an operator before it, a closing quote, and \\\\ for each backslash"),
    (&["\u{201c}", "\u{201d}", "\u{201e}", "\u{2018}", "\u{2019}"], "replace typographic quotes by straight ones"),
];

/// A syntax tree in which macros such as `exists` are ordinary calls.
pub(super) struct Parsed {
    pub root: IdedExpr,
    pub places: SourceInfo,
}

struct ParseJob {
    text: String,
    result: SyncSender<Result<Parsed, Mistake>>,
}

/// Parses on another thread, because the parser needs more stack than the caller may have. One thread serves all texts
/// of a load: starting it costs more than parsing a text.
pub(super) fn parse(text: &str) -> Result<Parsed, Mistake> {
    let (result, parsed) = mpsc::sync_channel(1);
    let submitted = submit(ParseJob { text: text.to_owned(), result });
    submitted.map_err(|error| Mistake { at: 0, reason: format!("cannot start the parser: {error}") })?;
    parsed.recv().unwrap_or_else(|_| Err(syntax_error(text, 0)))
}

fn submit(job: ParseJob) -> std::io::Result<()> {
    let mut parser = PARSER.locked();
    let queue = match &mut *parser {
        Some(queue) => queue,
        absent => {
            let (queue, jobs) = mpsc::channel();
            thread::Builder::new().name("conditions".into()).stack_size(STACK_BYTES).spawn(move || serve(&jobs))?;
            absent.insert(queue)
        }
    };
    // The thread runs as long as its queue is listed.
    let _ = queue.send(job);
    Ok(())
}

fn serve(jobs: &Receiver<ParseJob>) {
    while let Some(ParseJob { text, result }) = next_job(jobs) {
        // After a panic, the caller finds the channel closed.
        if let Ok(parsed) = catch_unwind(|| run_parser(&text)) {
            let _ = result.send(parsed);
        }
    }
}

/// Returns `None` if the thread has to end.
fn next_job(jobs: &Receiver<ParseJob>) -> Option<ParseJob> {
    if let Ok(job) = jobs.recv_timeout(IDLE_TIME_MAX) {
        return Some(job);
    }

    // Callers send under the lock, so no job arrives between this look at the queue and its removal.
    let mut parser = PARSER.locked();
    let late = jobs.try_recv().ok();
    if late.is_none() {
        *parser = None;
    }
    late
}

fn run_parser(text: &str) -> Result<Parsed, Mistake> {
    let parser = Env::default().parser().enable_optional_syntax(false).max_recursion_depth(DEPTH_MAX);
    let errors = match parser.error_recovery_limit(1).parse_with_source_info(text) {
        Ok((root, places)) => return Ok(Parsed { root, places }),
        Err(failure) => failure.errors,
    };
    if errors.iter().any(is_about_depth) {
        return Err(Mistake { at: 0, reason: format!("more than {DEPTH_MAX} levels of nesting: simplify it") });
    }
    Err(syntax_error(text, errors.iter().find_map(|error| offset(text, error.pos)).unwrap_or_default()))
}

fn syntax_error(text: &str, at: usize) -> Mistake {
    let (before, rest) = text.split_at(at);
    Mistake { at, reason: format!("syntax error: {}", fix(before, rest)) }
}

/// The crate has no type for this error.
fn is_about_depth(error: &ParseError) -> bool {
    format!("{} {:?}", error.msg, error.source).to_lowercase().contains("recursion")
}

/// Returns the offset in bytes of a line and a column, which both begin with 1.
fn offset(text: &str, (line, column): (isize, isize)) -> Option<usize> {
    let start: usize = text.split_inclusive('\n').take(usize::try_from(line - 1).ok()?).map(str::len).sum();
    let within = text[start..].char_indices().nth(usize::try_from(column - 1).ok()?);
    Some(within.map_or(text.len(), |(at, _)| start + at))
}

fn fix(before: &str, rest: &str) -> String {
    if let Some((_, example)) = ROUTE_OPERATORS.iter().find(|(operator, _)| rest.starts_with(operator)) {
        return format!("{ROUTE_SYNTAX} {example}");
    }
    if before.ends_with("segments") && rest.starts_with('.') {
        return format!("{ROUTE_SYNTAX} http.path_segments[0]");
    }
    if before.ends_with(|last: char| last.is_ascii_hexdigit()) && rest.starts_with(['.', ':']) {
        return "put an address into quotes, and test a network with cidr('10.0.0.0/8').containsIP(net.src.ip)".into();
    }
    if before.split_whitespace().last() == Some("not") {
        return "write !(...) for 'not'".into();
    }
    if rest.trim().is_empty() {
        return "a value or a closing bracket is missing".into();
    }
    let found = FIXES.iter().find(|(beginnings, _)| beginnings.iter().any(|it| rest.starts_with(it)));
    found.map_or("a condition looks like http.path != '/health' && http.method == 'GET'", |(_, fix)| fix).into()
}
