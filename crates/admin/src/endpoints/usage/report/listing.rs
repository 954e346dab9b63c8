//! Turns rows that are summed from the files into pages of JSON or into one CSV, in bounded memory.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http::header::{CONTENT_DISPOSITION, CONTENT_TYPE, HeaderName, HeaderValue};
use tidegate_admin_http::query::{QueryArguments, link};
use tidegate_admin_http::reply::Reply;
use tidegate_admin_http::reply_stream::ReplyStream;
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tokio::sync::Semaphore;

use crate::endpoints::usage::report::csv::{self, CsvFields, CsvText};

/// Number of rows that are summed at a time: about 9 MB. The allocator keeps several such batches for some seconds.
pub(super) const BATCH_ROWS: usize = 12_000;
/// The header of a CSV that has the value of `final`.
const FINAL: HeaderName = HeaderName::from_static("tidegate-usage-final");

/// Bounds the memory and the threads of all reports together.
static SUMMING: Semaphore = Semaphore::const_new(2);

pub(super) trait RowSource: Send + Sync + Sized + 'static {
    /// Rows are sorted by it.
    type Place: Send + 'static;
    type Row: Default + Send + 'static;

    /// Passes on at most `size` rows after a place. Returns the place after which further rows may follow. Blocks.
    fn read(
        &self,
        after: Option<&Self::Place>,
        size: usize,
        visit: impl FnMut(Self::Place, Self::Row),
    ) -> Result<Option<Self::Place>, String>;

    fn csv_fields(&self, row: Self::Row, text: CsvText) -> CsvFields;

    /// Returns `size` rows unless they end before, and the place of the last one if another follows. Blocks.
    fn page(&self, mut after: Option<Self::Place>, size: usize) -> Result<RowPage<Self>, String> {
        let mut found = Vec::new();
        let mut batch = size + 1;
        loop {
            after = self.read(after.as_ref(), batch, |place, row| {
                if found.len() <= size {
                    found.push((place, row));
                }
            })?;
            if after.is_none() || found.len() > size {
                break;
            }
            batch = BATCH_ROWS.min(2 * batch);
        }

        let has_more = found.len() > size;
        let (mut places, rows): (Vec<_>, _) = found.into_iter().take(size).unzip();
        Ok(RowPage { rows, more_after: places.pop().filter(|_| has_more) })
    }
}

pub(super) struct RowPage<S: RowSource> {
    pub rows: Vec<S::Row>,
    pub more_after: Option<S::Place>,
}

/// Runs work that reads the files.
pub(super) async fn summing<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    let permit = SUMMING.acquire().await;
    let permitted = move || {
        let _permit = permit;
        work()
    };
    tokio::task::spawn_blocking(permitted).await.map_err(|error| error.to_string())?
}

/// Returns the link to the next page. `own` replaces arguments of the request, such as times whose default changes.
pub(super) fn next_link(path: &str, query: &QueryArguments, own: &[(&str, &str)]) -> String {
    let given = query.pairs().iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let kept = given.filter(|(name, _)| own.iter().all(|(other, _)| other != name));
    link(path, &Vec::from_iter(kept.chain(own.iter().copied()).map(|(name, value)| (name, Some(value)))))
}

/// The first rows are read before the response begins, so that most errors get a status.
pub(super) async fn download<S: RowSource>(
    source: S,
    text: CsvText,
    name: &str,
    is_final: bool,
) -> Result<Reply, String> {
    let head = csv::head(&source.csv_fields(S::Row::default(), text));
    let source = Arc::new(source);
    let (first, after) = csv_lines(Arc::clone(&source), text, None).await?;
    let rest = stream::try_unfold(after, move |after| {
        let source = Arc::clone(&source);
        async move { if after.is_some() { csv_lines(source, text, after).await.map(Some) } else { Ok(None) } }
    });

    let mut reply = Reply::new(Bytes::new());
    let headers = reply.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/csv; charset=utf-8"));
    headers.insert(FINAL, HeaderValue::from_static(if is_final { "true" } else { "false" }));
    let disposition = utf8_value(format!("attachment; filename=\"{name}.csv\""));
    headers.extend(disposition.map(|value| (CONTENT_DISPOSITION, value)));
    reply.extensions_mut().insert(ReplyStream::finite(stream::iter([Ok(head.into()), Ok(first)]).chain(rest).boxed()));
    Ok(reply)
}

async fn csv_lines<S: RowSource>(
    source: Arc<S>,
    text: CsvText,
    after: Option<S::Place>,
) -> Result<(Bytes, Option<S::Place>), String> {
    summing(move || {
        let mut lines = String::new();
        let after = source.read(after.as_ref(), BATCH_ROWS, |_, row| {
            csv::write_line(&mut lines, source.csv_fields(row, text).iter().map(|(_, field)| field.as_str()));
        })?;
        Ok((lines.into(), after))
    })
    .await
}
