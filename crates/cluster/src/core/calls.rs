//! Both ends of the typed calls between nodes: the table of a node's handlers, and the reading of answers.
//!
//! Nothing here uses a socket or a timer. The transport carries the frames, and applies the time limits of the topics.
//! It relays a call to a peer without a direct link (`routes`).

use std::collections::BTreeMap;
use std::future::ready;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use arc_swap::ArcSwap;
use futures_util::future::{BoxFuture, join_all};
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, Stream, StreamExt, TryStreamExt};
use tidegate_proto::call::{Call, CallError, Extent, Priority, Topic};
use tokio::sync::{Semaphore, SetOnce};

use crate::core::view::{Cluster, MemberState, QueryResponder, Reports};

/// The handlers of a node, by topic.
#[derive(Default)]
pub struct Handlers(BTreeMap<&'static str, Handler>);

struct Handler {
    priority: Priority,
    permits: Arc<Semaphore>,
    answer: Box<dyn Fn(Vec<u8>) -> Result<Reports, CallError> + Send + Sync>,
}

/// Answers the calls of peers. The cluster layer starts before the parts that have handlers, so calls wait for `open`.
#[derive(Clone, Default)]
pub struct CallTable(Arc<SetOnce<ArcSwap<Handlers>>>);

impl Handlers {
    /// Registers the handler of a call. Each request gets its own clone of `state`.
    pub fn on<State, Request: 'static, Response: 'static, Handled>(
        &mut self,
        call: Call<Request, Response>,
        state: &State,
        handle: fn(State, Request) -> Handled,
    ) where
        State: Clone + Send + Sync + 'static,
        Handled: Future<Output = Result<Response, CallError>> + Send + 'static,
    {
        let state = state.clone();
        self.on_stream(call, move |request| stream::once(handle(state.clone(), request)));
    }

    /// Registers a handler that computes its response from `state` at once, and cannot fail.
    pub fn on_read<State, Request: 'static, Response: Send + 'static>(
        &mut self,
        call: Call<Request, Response>,
        state: &State,
        read: fn(&State, Request) -> Response,
    ) where
        State: Clone + Send + Sync + 'static,
    {
        let state = state.clone();
        self.on_stream(call, move |request| stream::once(ready(Ok(read(&state, request)))));
    }

    /// Registers a handler that returns a stream of responses.
    pub fn on_stream<Request: 'static, Response: 'static, Responses>(
        &mut self,
        call: Call<Request, Response>,
        handle: impl Fn(Request) -> Responses + Send + Sync + 'static,
    ) where
        Responses: Stream<Item = Result<Response, CallError>> + Send + 'static,
    {
        let answer = move |arguments| {
            let split = move |response| stream::iter(call.write_response(&response)).map(Ok);
            Ok(handle(call.read_request(arguments)?).map_ok(split).try_flatten().boxed())
        };
        let Topic { name, priority, concurrent_max, .. } = call.topic;
        let permits = Arc::new(Semaphore::new(concurrent_max));
        self.0.insert(name, Handler { priority, permits, answer: Box::new(answer) });
    }

    fn begin(&self, topic: &str, arguments: Vec<u8>) -> Result<Reports, CallError> {
        let handler = self.0.get(topic).ok_or(CallError::Unknown)?;
        let permit = handler.permits.clone().try_acquire_owned().map_err(|_| CallError::Busy)?;
        let hold_permit = move |_: &_| _ = &permit;
        Ok((handler.answer)(arguments)?.inspect(hold_permit).boxed())
    }
}

impl CallTable {
    /// Begins to answer calls. Only the first handlers count.
    pub fn open(&self, handlers: Handlers) {
        let _ = self.0.set(ArcSwap::from_pointee(handlers));
    }

    /// Drops the handlers. They refer to the cluster, which refers to this table, so nothing else frees them.
    pub fn close(&self) {
        if let Some(handlers) = self.0.get() {
            handlers.store(Arc::default());
        }
    }
}

impl QueryResponder for CallTable {
    fn answer(&self, topic: &str, arguments: &[u8]) -> BoxStream<'static, Vec<u8>> {
        self.serve(topic, arguments.to_vec()).filter_map(|report| ready(report.ok())).boxed()
    }

    fn serve(&self, topic: &str, arguments: Vec<u8>) -> Reports {
        let handlers = self.0.clone();
        let topic = topic.to_owned();
        let reports = stream::once(async move { handlers.wait().await.load().begin(&topic, arguments) }).try_flatten();
        // Otherwise the answer of a handler that panics would end like a complete one.
        AssertUnwindSafe(reports).catch_unwind().map(|report| report.unwrap_or(Err(CallError::Lost))).boxed()
    }

    fn priority(&self, topic: &str) -> Priority {
        self.0.get().and_then(|handlers| Some(handlers.load().0.get(topic)?.priority)).unwrap_or(Priority::Normal)
    }
}

impl dyn Cluster + '_ {
    /// Calls a peer. The request is sent at once; dropping the future cancels the call.
    pub fn call<Request: 'static, Response: 'static>(
        &self,
        call: Call<Request, Response>,
        peer: &str,
        request: &Request,
    ) -> BoxFuture<'static, Result<Response, CallError>> {
        read_answer(call, self.begin_call(&call.topic, peer, call.write_request(request))).boxed()
    }

    /// Calls all peers that have not left. Returns the result of each, with its node id.
    pub fn call_all<Request: 'static, Response: Send + 'static>(
        &self,
        call: Call<Request, Response>,
        request: &Request,
    ) -> BoxFuture<'static, Vec<(String, Result<Response, CallError>)>> {
        let arguments = call.write_request(request);
        let ask = |peer: String| {
            read_answer(call, self.begin_call(&call.topic, &peer, arguments.clone())).map(|result| (peer, result))
        };
        join_all(self.peer_ids().into_iter().map(ask)).boxed()
    }

    /// Calls a peer whose answer is endless. The stream ends after an error.
    pub fn follow<Request: 'static, Response: 'static>(
        &self,
        call: Call<Request, Response>,
        peer: &str,
        request: &Request,
    ) -> BoxStream<'static, Result<Response, CallError>> {
        let reports = self.begin_call(&call.topic, peer, call.write_request(request));
        reports.map(move |report| call.read_response(vec![report?])).boxed()
    }

    /// Returns the ids of the peers that have not left.
    pub fn peer_ids(&self) -> Vec<String> {
        let peers = self.view().nodes.into_iter().skip(1);
        peers.filter(|peer| peer.state != MemberState::Left).map(|peer| peer.node_id).collect()
    }

    fn begin_call(&self, topic: &Topic, peer: &str, arguments: Result<Vec<u8>, CallError>) -> Reports {
        let reports = arguments.and_then(|arguments| self.send_call(topic, peer, arguments).ok_or(CallError::Busy));
        reports.unwrap_or_else(|error| stream::iter([Err(error)]).boxed())
    }
}

/// Returns the response in the reports of a finite answer.
pub async fn read_answer<Request, Response>(
    call: Call<Request, Response>,
    reports: Reports,
) -> Result<Response, CallError> {
    call.read_response(collect(call.topic, reports).await?)
}

async fn collect(topic: Topic, mut reports: Reports) -> Result<Vec<Vec<u8>>, CallError> {
    let Extent::Finite { len_max, .. } = topic.extent else { return Err(CallError::Lost) };
    let mut all = Vec::new();
    let mut len = 0;
    while let Some(report) = reports.try_next().await? {
        // Empty reports take memory, too.
        len += report.len() + size_of_val(&report);
        if len > len_max {
            return Err(CallError::Lost);
        }
        all.push(report);
    }
    Ok(all)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use tidegate_proto::call::messages::BookQuery;
    use tidegate_proto::call::topics::{self, COUNT_BOOK};

    use super::*;

    const NUMBERS: Call<u64, Vec<u64>> = topics::models();

    fn table() -> CallTable {
        let (table, mut handlers) = (CallTable::default(), Handlers::default());
        handlers.on_read(NUMBERS, &(), |(), count| if count == 13 { panic!("a test") } else { (0..count).collect() });
        handlers.on_stream(COUNT_BOOK, |_| stream::iter([Ok(Vec::new())]).chain(stream::pending()));
        table.open(handlers);
        table
    }

    fn numbers(table: &CallTable, topic: &str, arguments: &str) -> Result<Vec<u64>, CallError> {
        read_answer(NUMBERS, table.serve(topic, arguments.into())).now_or_never().unwrap()
    }

    #[test]
    fn a_call_ends_with_its_whole_response_or_with_the_reason() {
        let table = table();
        assert_eq!(numbers(&table, "models", "5000"), Ok((0..5_000).collect()));
        assert_eq!(numbers(&table, "models", "0"), Ok(Vec::new()));
        assert_eq!(numbers(&table, "models", "13"), Err(CallError::Lost));
        assert_eq!(numbers(&table, "models", "[]"), Err(CallError::Unknown));
        assert_eq!(numbers(&table, "other", "1"), Err(CallError::Unknown));
    }

    #[test]
    fn a_topic_that_is_overloaded_refuses_only_its_own_calls() {
        let table = table();
        let begin = || {
            let mut reports = table.serve("count_book", COUNT_BOOK.write_request(&BookQuery { whole: true }).unwrap());
            reports.try_next().now_or_never().unwrap().map(|_| reports)
        };
        let mut open: Vec<_> = (0..COUNT_BOOK.topic.concurrent_max).map(|_| begin().unwrap()).collect();
        assert_eq!(begin().err(), Some(CallError::Busy));
        assert_eq!(numbers(&table, "models", "1"), Ok(vec![0]));
        open.pop();
        assert!(begin().is_ok());
    }

    #[test]
    fn calls_wait_until_the_table_is_open() {
        let table = CallTable::default();
        let mut answer = read_answer(NUMBERS, table.serve("models", "1".into())).boxed();
        assert_eq!((&mut answer).now_or_never(), None);
        table.open(Handlers::default());
        assert_eq!(answer.now_or_never(), Some(Err(CallError::Unknown)));
    }

    #[test]
    fn an_answer_beyond_the_bound_of_its_topic_is_lost() {
        let endless = stream::repeat(Ok(Vec::new())).boxed();
        assert_eq!(read_answer(topics::LUA_EVENTS, endless).now_or_never(), Some(Err(CallError::Lost)));
    }
}
