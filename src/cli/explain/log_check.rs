//! `tidegate explain --log`: asks a node for the routes of all requests in a log of Kong.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::time::Duration;

use backon::{ExponentialBuilder, Retryable};
use futures_util::{StreamExt, stream};
use http::StatusCode;
use tidegate_admin::answers::route_probes::ProbedRoutes;
use tokio::sync::mpsc;

use crate::cli::arguments::GlobalOptions;
use crate::cli::arguments::traffic::ExplainOptions;
use crate::cli::client::{NodeClient, NodeResponse, RESPONSE_BYTES_MAX};
use crate::cli::database::block_on;
use crate::cli::explain::batches::{self, BatchedRequest, ProbeRules};
use crate::cli::explain::findings::LogFindings;
use crate::cli::explain::report::LogReport;
use crate::cli::failure::CommandFailure;
use crate::cli::progress::StepProgress;
use crate::cli::selected_node::SelectedNode;
use crate::cli::terminal::{pretty, print};

/// Time limit for a batch. A busy node gives it little CPU time.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Number of batches in flight, which hides the round trips to a far node.
const CONCURRENT_BATCHES: usize = 4;

pub(crate) fn run(global: &GlobalOptions, options: &ExplainOptions, file: &str) -> Result<(), CommandFailure> {
    let report = block_on(check(global, options, file))?;
    print(&if options.json { pretty(&report.json()) } else { report.text() });

    if report.findings.requests() == 0 {
        let way_out =
            "give Kong's default access log, or the JSON of file-log or http-log with whole entries on each line";
        return Err(format!("--log: {file} has no request: {way_out}").into());
    }
    match report.exit_status() {
        0 => Ok(()),
        status => Err(CommandFailure { message: String::new(), status }),
    }
}

async fn check(global: &GlobalOptions, options: &ExplainOptions, file: &str) -> Result<LogReport, String> {
    let unreadable = |error: io::Error| format!("--log: cannot read {file}: {error}");
    let mut rules = ProbeRules::of(options)?;
    let input: Box<dyn Read + Send> =
        if file == "-" { Box::new(io::stdin()) } else { Box::new(File::open(file).map_err(unreadable)?) };
    let admin = SelectedNode::new(global, &options.remote)?.admin()?.clone().with_limits(TIMEOUT, RESPONSE_BYTES_MAX);
    rules.compared = post(&admin, &[]).await?.warned().read::<ProbedRoutes>()?.compared;

    // Not a blocking task, for which the runtime would wait after an error until stdin has another line.
    let (sender, receiver) = mpsc::channel(1);
    let own_rules = rules.clone();
    let read = move || batches::read(BufReader::new(input), &own_rules, |batch| sender.blocking_send(batch).is_ok());
    let reader = std::thread::Builder::new().name("log reader".to_owned()).spawn(read).map_err(unreadable)?;

    let findings = compare(&admin, receiver).await?;
    let counts = reader.join().map_err(|_| format!("--log: reading {file} has failed"))?.map_err(unreadable)?;
    Ok(LogReport { rules, counts, findings })
}

async fn compare(admin: &NodeClient, mut batches: mpsc::Receiver<Vec<BatchedRequest>>) -> Result<LogFindings, String> {
    let asked = stream::poll_fn(|context| batches.poll_recv(context))
        .map(|batch| async move { routes(admin, &batch).await.map(|answers| (batch, answers)) });
    let mut answered = asked.buffered(CONCURRENT_BATCHES);

    let progress = StepProgress::new(false);
    let mut findings = LogFindings::default();
    while let Some((batch, answers)) = answered.next().await.transpose()? {
        let mut outcomes = answers.iter().flat_map(|it| it.data.iter().filter_map(|index| it.outcomes.get(*index)));
        for request in &batch {
            findings.add(request.line, &request.logged, outcomes.by_ref().take(request.probes.len()));
        }
        progress.step(format!("{} requests, {} differences", findings.requests(), findings.differences()));
    }
    Ok(findings)
}

/// Returns answers that together have exactly one outcome for each probe of the batch.
async fn routes(admin: &NodeClient, batch: &[BatchedRequest]) -> Result<Vec<ProbedRoutes>, String> {
    let probes = Vec::from_iter(batch.iter().flat_map(|request| &request.probes).map(String::as_str));
    let mut rest = &probes[..];
    let mut answers = Vec::new();
    while !rest.is_empty() {
        let tries = (move || post(admin, rest)).retry(ExponentialBuilder::default()).sleep(tokio::time::sleep);
        let answer: ProbedRoutes = tries.await?.read()?;
        let is_valid = !answer.data.is_empty() && answer.data.iter().all(|index| *index < answer.outcomes.len());
        rest = rest.get(answer.data.len()..).filter(|_| is_valid).ok_or_else(|| {
            format!("the answer of {} does not fit the requests: check that the URL is that of a node", admin.url)
        })?;
        answers.push(answer);
    }
    Ok(answers)
}

/// The errors are those that another try may not get.
async fn post(admin: &NodeClient, probes: &[&str]) -> Result<NodeResponse, String> {
    let body = format!(r#"{{"requests":[{}]}}"#, probes.join(","));
    let response = admin.post("/debug/match", "application/json", body).await?;
    match response.status {
        StatusCode::METHOD_NOT_ALLOWED => Err(format!("the node at {} is too old for --log: upgrade it", admin.url)),
        status if status.is_server_error() => Err(response.failure()),
        _ => Ok(response),
    }
}
