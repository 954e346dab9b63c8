//! Calls between the simulated nodes, through the production table of handlers and the production reader of answers.
//!
//! Like the transport, this only carries a `Query`, its `Report` frames and the end of the stream, relays them along the
//! routes, and applies the time limit. The invariant, checked for each call: it ends with the complete right answer, with
//! `Unknown` only if the peer lacks the topic, with `Busy` only if the request had no effect, or with `Lost`. A request is
//! handled at most once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};
use tidegate_cluster::core::calls::{CallTable, Handlers, read_answer};
use tidegate_cluster::core::routes::CallHop;
use tidegate_cluster::core::view::{QueryResponder, Reports};
use tidegate_proto::call::{Call, CallError, Extent, topics};
use tidegate_proto::frame::{Frame, Query, Report};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use crate::connections::StreamItem;
#[cfg(test)]
use crate::random::Seeds;
#[cfg(test)]
use crate::replication::connected_cluster;
use crate::world::{Timer, World};

/// The request is the number of the call.
type NumberedCall = Call<u64, Vec<u64>>;

/// All nodes answer this call, two at a time. Any of its reports could be the last.
pub const ROWS: NumberedCall = {
    let mut call = topics::models();
    call.topic.concurrent_max = 2;
    call
};
/// Only nodes with an even index answer this call, in one report.
pub const SINGLE: NumberedCall = topics::usage();

/// Time that a handler needs for a report.
const REPORT_US: u64 = 100_000;

/// What has become of all calls.
#[derive(Default)]
pub struct CallLog {
    /// Result of each call by its number; `None` while it is open, or if its caller has crashed.
    pub results: Vec<Option<Result<(), CallError>>>,
    /// Numbers of the requests that handlers have received.
    handled: Arc<Mutex<BTreeSet<u64>>>,
    /// Numbers of the requests that were handled again. A panic in a handler would only end its call.
    repeated: Arc<Mutex<Vec<u64>>>,
}

/// The open calls of a process, by their numbers.
#[derive(Default)]
pub struct OpenCalls {
    table: CallTable,
    outgoing: BTreeMap<u64, Outgoing>,
    /// The answers that are being sent, each with its connection and the caller.
    incoming: BTreeMap<u64, (u64, usize, Reports)>,
    relayed: BTreeMap<u64, Relayed>,
}

/// A call that a process relays.
#[derive(Clone, Copy)]
struct Relayed {
    /// The connection on which the request has arrived, and its sender.
    caller: (u64, usize),
    /// The connection on which it has left.
    onward: u64,
}

struct Outgoing {
    connection: u64,
    is_known: bool,
    reports: UnboundedSender<Result<Vec<u8>, CallError>>,
    answer: BoxFuture<'static, Result<Vec<u64>, CallError>>,
}

impl World {
    /// Lets a process that has just started answer calls.
    pub fn open_call_table(&mut self, index: usize) {
        let mut handlers = Handlers::default();
        let (handled, repeated) = (self.calls.handled.clone(), self.calls.repeated.clone());
        let record = move |number| {
            if !handled.lock().unwrap().insert(number) {
                repeated.lock().unwrap().push(number);
            }
        };
        if index.is_multiple_of(2) {
            handlers.on_read(SINGLE, &record, |record, number| {
                record(number);
                right_answer(number)
            });
        }
        handlers.on_stream(ROWS, move |number| {
            record(number);
            // Some handlers fail halfway.
            let report =
                move |row| if number % 7 == 6 && row == number + 2 { Err(CallError::Lost) } else { Ok(vec![row]) };
            stream::iter(right_answer(number).into_iter().map(report))
        });
        self.open_calls(index).table.open(handlers);
    }

    /// Begins a call from a running node.
    pub fn call(&mut self, from: usize, to: usize, call: NumberedCall) {
        let number = self.calls.results.len() as u64;
        let routes = self.routes(from);
        let CallHop { neighbour, extensions } = routes.first_hop(&self.nodes[to].name);
        let link = self.link(from, &neighbour);
        self.calls.results.push(link.is_none().then_some(Err(CallError::Busy)));
        let Some((connection, next)) = link else { return };
        let (reports, mut received) = unbounded_channel();
        let answer = read_answer(call, stream::poll_fn(move |context| received.poll_recv(context)).boxed()).boxed();
        let is_known = call.topic == ROWS.topic || to.is_multiple_of(2);
        self.open_calls(from).outgoing.insert(number, Outgoing { connection, is_known, reports, answer });
        let arguments = call.write_request(&number).unwrap();
        let query = Frame::Query(Query { topic: call.topic.name.into(), arguments, extensions });
        self.send_for_call(connection, from, next, number, StreamItem::Frame(query));
        let Extent::Finite { timeout, .. } = call.topic.extent else { panic!("the answer is endless") };
        let route_rtt_us = routes.0.get(&self.nodes[to].name).map(|route| u64::from(route.rtt_ms) * 1_000);
        let rtt_us = route_rtt_us.unwrap_or(self.network.rtt_us(from, to));
        self.after(from, timeout.as_micros() as u64 + 2 * rtt_us, Timer::CallOverdue(number));
    }

    /// Handles the next item in the stream of a call.
    pub fn on_call_item(&mut self, connection: u64, from: usize, me: usize, number: u64, item: StreamItem) {
        let calls = self.open_calls(me);
        match item {
            StreamItem::Frame(Frame::Query(query)) => self.on_query((connection, from), me, number, query),
            item if calls.relayed.contains_key(&number) => self.relay_answer(me, number, item),
            StreamItem::Frame(Frame::Report(report)) => {
                if let Some(call) = calls.outgoing.get(&number) {
                    call.reports.send(Ok(report.body)).unwrap();
                }
            }
            StreamItem::Frame(other) => panic!("{other:?} in the stream of a call"),
            StreamItem::End(reset) => self.end_call(me, number, reset.map(|code| CallError::from_code(code.into()))),
        }
    }

    /// Answers a request, or sends it over the next link of its route.
    fn on_query(&mut self, caller: (u64, usize), me: usize, number: u64, query: Query) {
        let (connection, from) = caller;
        let Some(CallHop { neighbour, extensions }) = self.routes(me).next_hop(&query.extensions).unwrap() else {
            let calls = self.open_calls(me);
            calls.incoming.insert(number, (connection, from, calls.table.serve(&query.topic, query.arguments)));
            return self.continue_answer(me, number);
        };

        // Streams are identified by the number of their call, so a call cannot pass a node twice here.
        let link = self.link(me, &neighbour).filter(|(_, next)| *next != from);
        let calls = self.open_calls(me);
        let has_passed = calls.relayed.contains_key(&number) || calls.outgoing.contains_key(&number);
        let Some((onward, next)) = link.filter(|_| !has_passed) else {
            return self.send_for_call(connection, me, from, number, StreamItem::End(Some(CallError::Busy.code())));
        };
        calls.relayed.insert(number, Relayed { caller, onward });
        self.send_for_call(onward, me, next, number, StreamItem::Frame(Frame::Query(Query { extensions, ..query })));
    }

    /// Passes a report or the end of an answer back towards the caller.
    fn relay_answer(&mut self, me: usize, number: u64, item: StreamItem) {
        let relayed = &mut self.open_calls(me).relayed;
        let Some((connection, to)) = relayed.get(&number).map(|call| call.caller) else { return };
        if matches!(item, StreamItem::End(_)) {
            relayed.remove(&number);
        }
        self.send_for_call(connection, me, to, number, item);
    }

    /// Sends the next report of an answer, or ends its stream.
    pub fn continue_answer(&mut self, me: usize, number: u64) {
        let Some((connection, to, mut reports)) = self.open_calls(me).incoming.remove(&number) else { return };
        let item = match reports.next().now_or_never().expect("no handler waits") {
            Some(Ok(body)) => {
                self.open_calls(me).incoming.insert(number, (connection, to, reports));
                self.after(me, REPORT_US, Timer::Answer(number));
                StreamItem::Frame(Frame::Report(Report { body, extensions: Vec::new() }))
            }
            end => StreamItem::End(end.and_then(Result::err).map(CallError::code)),
        };
        assert_eq!(*self.calls.repeated.lock().unwrap(), [0; 0], "requests that were handled twice");
        self.send_for_call(connection, me, to, number, item);
    }

    /// Ends the reports of a call, and checks its result.
    pub fn end_call(&mut self, me: usize, number: u64, error: Option<CallError>) {
        let Some(Outgoing { is_known, reports, answer, .. }) = self.open_calls(me).outgoing.remove(&number) else {
            return;
        };
        error.into_iter().for_each(|error| reports.send(Err(error)).unwrap());
        drop(reports);
        let result = answer.now_or_never().expect("a call ends with its reports");
        let is_handled = self.calls.handled.lock().unwrap().contains(&number);
        let is_lawful = match &result {
            Ok(rows) => is_handled && *rows == right_answer(number),
            Err(CallError::Unknown) => !is_known,
            Err(CallError::Busy) => !is_handled,
            Err(CallError::Lost) => true,
            Err(CallError::TooLong) => false,
        };
        assert!(is_lawful, "call {number} of node {me} ended with {result:?}; handled: {is_handled}");
        self.calls.results[number as usize] = Some(result.map(drop));
    }

    /// Ends the calls on a connection that a node has closed.
    pub fn end_calls_on(&mut self, connection: u64, me: usize) {
        let calls = self.open_calls(me);
        calls.incoming.retain(|_, (other, ..)| *other != connection);
        let lost = calls.outgoing.iter().filter(|(_, call)| call.connection == connection);
        for number in Vec::from_iter(lost.map(|(number, _)| *number)) {
            self.end_call(me, number, Some(CallError::Lost));
        }

        let relayed = &mut self.open_calls(me).relayed;
        relayed.retain(|_, call| call.caller.0 != connection);
        let lost = relayed.iter().filter(|(_, call)| call.onward == connection);
        for number in Vec::from_iter(lost.map(|(number, _)| *number)) {
            self.relay_answer(me, number, StreamItem::End(Some(CallError::Lost.code())));
        }
    }

    /// Whether no running node waits for an answer or sends one.
    pub fn have_calls_ended(&self) -> bool {
        let mut processes = self.nodes.iter().filter_map(|node| node.process.as_ref());
        processes.all(|process| process.calls.outgoing.is_empty() && process.calls.incoming.is_empty())
    }

    fn open_calls(&mut self, index: usize) -> &mut OpenCalls {
        &mut self.nodes[index].process.as_mut().expect("the node is running").calls
    }
}

/// Returns up to five rows, and none for some calls.
fn right_answer(number: u64) -> Vec<u64> {
    (number..number + 5 - number % 6).collect()
}

/// Makes calls from node 1 at the same time, applies a fault when the first reports have arrived, and returns the results.
#[cfg(test)]
fn results(seed: u64, calls: &[(usize, NumberedCall)], fault: impl Fn(&mut World)) -> Vec<Result<(), CallError>> {
    let mut world = connected_cluster(4, seed, false);
    calls.iter().for_each(|(to, call)| world.call(1, *to, *call));
    world.run_ms(250);
    fault(&mut world);
    world.run_until_ms(5_000, "all calls end", World::have_calls_ended);
    world.calls.results.into_iter().flatten().collect()
}

#[test]
fn a_call_tells_an_answer_from_an_unknown_topic_an_overload_and_a_failed_handler() {
    use CallError::{Busy, Lost, Unknown};
    for seed in Seeds::fixed(20) {
        // The answer to the sixth call is empty, and the handler of the seventh fails.
        let calls = [(0, ROWS), (0, SINGLE), (3, SINGLE), (3, ROWS), (2, SINGLE), (2, ROWS), (2, ROWS)];
        assert_eq!(results(seed, &calls, |_| ()), [Ok(()), Ok(()), Err(Unknown), Ok(()), Ok(()), Ok(()), Err(Lost)]);
        let mut overloaded = results(seed, &[(0, ROWS); 3], |_| ());
        overloaded.sort_by_key(Result::is_err);
        assert_eq!(overloaded, [Ok(()), Ok(()), Err(Busy)]);
    }
}

#[test]
fn an_interrupted_answer_is_lost_and_a_delayed_one_is_whole() {
    for seed in Seeds::fixed(20) {
        let after = |fault: fn(&mut World)| results(seed, &[(0, ROWS)], fault)[0];
        assert_eq!(after(|world| world.crash(0)), Err(CallError::Lost));
        assert_eq!(after(|world| world.start(0)), Err(CallError::Lost), "a restart");
        assert_eq!(after(|world| world.partition(&[&[0], &[1]])), Err(CallError::Lost));
        assert_eq!(after(|world| world.close(world.links(0)[0].0, 0, 1)), Err(CallError::Lost));
        assert_eq!(
            after(|world| (world.network.faults.duplication, world.network.faults.reordering_us) = (0.5, 400_000)),
            Ok(())
        );
    }
}
