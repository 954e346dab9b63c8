//! `GET /usage/report`: the usage that `metering` has recorded on all nodes, as pages of JSON or as one CSV.

pub(crate) mod arguments;
mod rows;

use std::cmp::Reverse;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http::StatusCode;
use http::header::{CONTENT_DISPOSITION, CONTENT_TYPE, HeaderName, HeaderValue};
use tidegate_base::clock::{unix_ms, unix_s};
use tidegate_base::order::Order;
use tidegate_base::problem_codes;
use tidegate_entity::catalog::draft::Draft;
use tidegate_limits::meter::entry::DAY_S;
use tidegate_limits::metering::report::{ReportQuery, UsageGroup, UsagePeriod};
use tidegate_limits::metering::shelf::HOURLY_DAYS;
use tidegate_limits::metering::standing::{LostProcess, UsageStanding};
use tokio::sync::Semaphore;

use crate::answers::usage_report::{MissingProcess, UsageReport};
use crate::endpoints::usage::report::arguments::{ReportArguments, timestamp};
use crate::endpoints::usage::report::rows::ReportRow;
use crate::handles::AdminHandles;
use crate::message::query::{QueryArguments, encode_offset, link};
use crate::message::reply::{self, Reply, ReplyResult};
use crate::message::reply_stream::ReplyStream;
use crate::message::typed;

/// Number of rows that are summed at a time for a CSV or a ranking: about 9 MB. The allocator keeps several such
/// batches for some seconds.
const BATCH_ROWS: usize = 15_000;
/// The header of a CSV that has the value of `final`.
const FINAL: HeaderName = HeaderName::from_static("tidegate-usage-final");

/// Bounds the memory and the threads of all reports together.
static SUMMING: Semaphore = Semaphore::const_new(2);

/// The rows of a report, read from the files.
#[derive(Clone)]
struct RowSource {
    period: Arc<UsagePeriod>,
    query: ReportQuery,
}

pub(crate) async fn respond(handles: &AdminHandles, query: &QueryArguments) -> ReplyResult {
    let now_s = handles.cluster.counters().map_or(unix_ms(), |counters| counters.cluster_ms(unix_ms())) / 1_000;
    let arguments =
        match handles.ledger.read(|catalog| ReportArguments::parse(query, &Draft::new(catalog, unix_s()), now_s)) {
            Ok(arguments) => arguments,
            Err(invalid) => return Ok(invalid.reply()),
        };
    let size = query.size()?;
    let offset = query.offset::<(UsageGroup, bool)>()?;
    let Some(archive) = handles.live.usage.get().and_then(Weak::upgrade) else { return Ok(unavailable()) };
    let Some(mut period) = archive.period(arguments.period.clone()).await else { return Ok(unavailable()) };
    if period.range.is_empty() {
        let first = timestamp(period.range.start).strftime("%F");
        return Ok(reply::bad_request(&format!(
            "usage before {first} has expired: ask for a later period; usage_retention_days sets how long it is kept"
        )));
    }
    if may_lack_peers(handles) {
        period.standing.is_final = false;
        period
            .standing
            .pending
            .push("this node has reached none of its seeds: start them, or correct cluster_seeds".into());
    }
    if let Some(day_s) = period.folded_day(&arguments.query) {
        return Ok(reply::bad_request(&format!(
            "only whole days in UTC are kept after {HOURLY_DAYS} days: before {}, use dates for from and to, and no by=hour",
            timestamp(day_s + DAY_S).strftime("%F")
        )));
    }
    let source = RowSource { period: Arc::new(period), query: arguments.query };
    let rounded = arguments.is_rounded.then(|| {
        let [from, to] = [arguments.period.start, arguments.period.end].map(timestamp);
        format!("usage is kept by the hour: this report is from {from} to {to}")
    });
    let reply = match (arguments.is_csv, arguments.is_ranked) {
        (true, _) => source.csv().await,
        (false, true) => source.largest(size).await.map(|rows| typed::ok(source.report(rows))),
        (false, false) => source.page(query, offset, size).await,
    };
    let reply = reply.unwrap_or_else(|error| reply::message(StatusCode::SERVICE_UNAVAILABLE, &error));
    Ok(reply::with_notices(reply, rounded.as_slice()))
}

impl RowSource {
    /// The offset tells whether the earlier pages were final, because the last one would otherwise vouch for them.
    async fn page(
        &self,
        query: &QueryArguments,
        offset: Option<(UsageGroup, bool)>,
        size: usize,
    ) -> Result<Reply, String> {
        let (after, was_final) = offset.unzip();
        let mut rows = self.rows(after, size + 1).await?;
        let has_more = rows.len() > size;
        rows.truncate(size);
        let last = rows.last().map(|last| last.group.clone());

        let mut report = self.report(rows);
        report.is_final &= was_final != Some(false);
        if has_more {
            report.offset = last.map(|last| encode_offset(&(last, report.is_final)));
            // With the times, because the default period changes at the end of a month.
            let own = [("from", Some(&*report.from)), ("to", Some(&*report.to)), ("offset", report.offset.as_deref())];
            let kept = query.pairs().iter().filter(|(name, _)| own.iter().all(|(other, _)| other != name));
            let arguments = Vec::from_iter(kept.map(|(name, value)| (name.as_str(), Some(value.as_str()))).chain(own));
            report.next = Some(link("/usage/report", &arguments));
        }
        Ok(typed::ok(report))
    }

    /// Returns the `size` rows with the most units, and among equal ones those with the most requests.
    async fn largest(&self, size: usize) -> Result<Vec<ReportRow>, String> {
        let mut largest = Vec::new();
        let mut after = None;
        loop {
            let rows = self.rows(after, BATCH_ROWS).await?;
            after = rows.get(BATCH_ROWS - 1).map(|last| last.group.clone());
            largest.extend(rows);
            largest.order_by_key(|ReportRow { sum, .. }| Reverse((sum.counts.units, sum.counts.requests)));
            largest.truncate(size);
            if after.is_none() {
                return Ok(largest);
            }
        }
    }

    /// The first rows are read before the response begins, so that most errors get a status.
    async fn csv(self) -> Result<Reply, String> {
        let (first, after) = self.csv_lines(None).await?;
        let report = self.report(Vec::new());
        let [from, to] = [self.period.range.start, self.period.range.end].map(|it| timestamp(it).strftime("%F"));
        let mut reply = Reply::new(Bytes::new());
        let headers = reply.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/csv; charset=utf-8"));
        headers.insert(FINAL, HeaderValue::from_static(if report.is_final { "true" } else { "false" }));
        let disposition = HeaderValue::try_from(format!("attachment; filename=\"usage-{from}-to-{to}.csv\""));
        headers.extend(disposition.map(|value| (CONTENT_DISPOSITION, value)));
        let start = stream::iter([Ok(ReportRow::csv_head(self.query).into()), Ok(first)]);
        let rest = stream::try_unfold(after, move |after| {
            let source = self.clone();
            async move { if after.is_some() { source.csv_lines(after).await.map(Some) } else { Ok(None) } }
        });
        reply.extensions_mut().insert(ReplyStream::finite(start.chain(rest).boxed()));
        Ok(reply::with_notices(reply, &report.warnings()))
    }

    /// Also returns the group after which the next batch begins, if there may be one.
    async fn csv_lines(&self, after: Option<UsageGroup>) -> Result<(Bytes, Option<UsageGroup>), String> {
        self.with_rows(after, BATCH_ROWS, |rows| {
            let mut lines = String::new();
            let after = rows.inspect(|row| row.write_csv(&mut lines)).nth(BATCH_ROWS - 1).map(|last| last.group);
            (lines.into(), after)
        })
        .await
    }

    async fn rows(&self, after: Option<UsageGroup>, size: usize) -> Result<Vec<ReportRow>, String> {
        self.with_rows(after, size, |rows| rows.collect()).await
    }

    async fn with_rows<T: Send + 'static>(
        &self,
        after: Option<UsageGroup>,
        size: usize,
        convert: fn(&mut dyn Iterator<Item = ReportRow>) -> T,
    ) -> Result<T, String> {
        let Self { period, query } = self.clone();
        let permit = SUMMING.acquire().await;
        let sum = move || {
            let _permit = permit;
            let sums = period.page(&query, after.as_ref(), size)?;
            Ok(convert(&mut sums.into_iter().map(|(group, sum)| ReportRow { group, sum, query })))
        };
        tokio::task::spawn_blocking(sum).await.map_err(|error| error.to_string())?
    }

    fn report(&self, rows: Vec<ReportRow>) -> UsageReport {
        let data = rows.iter().map(ReportRow::shown).collect();
        let UsageStanding { is_final, missing, pending } = self.period.standing.clone();
        let [from, to] = [self.period.range.start, self.period.range.end].map(|it| timestamp(it).to_string());
        let missing = missing.into_iter().map(|LostProcess { node_id, region, started_ms, hour_s }| {
            let [started_at, hour] = [started_ms / 1_000, hour_s].map(|it| timestamp(it).to_string());
            MissingProcess { node: node_id, region, started_at, hour }
        });
        UsageReport { data, next: None, offset: None, is_final, missing: missing.collect(), pending, from, to }
    }
}

impl UsageReport {
    /// Returns a sentence for each reason why usage may be missing.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut warnings =
            Vec::from_iter(self.pending.iter().cloned().chain(self.missing.iter().map(MissingProcess::sentence)));
        warnings.dedup();
        warnings
    }
}

impl MissingProcess {
    fn sentence(&self) -> String {
        let Self { node, region, hour, .. } = self;
        format!(
            "the node {node} in {region} has crashed or is cut off since the hour from {hour}: its last requests may be missing"
        )
    }
}

/// Whether the node looks for its first peer. Without a database, it cannot know what the others have recorded.
fn may_lack_peers(handles: &AdminHandles) -> bool {
    let is_cut_off =
        || handles.ledger.problems().list().iter().any(|(code, _)| *code == problem_codes::SEEDS_UNREACHABLE);
    handles.ledger.store().usage_table().is_none()
        && handles.cluster.view().nodes.len() == 1
        && (!handles.is_proxy_open.load(Ordering::Relaxed) || is_cut_off())
}

fn unavailable() -> Reply {
    reply::message(StatusCode::SERVICE_UNAVAILABLE, "this node stops, or its disk does not respond: ask another")
}
