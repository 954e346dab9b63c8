//! Fake `Tools` for plugin tests: calls are recorded and get scripted results; tasks run on the test's runtime.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use futures_util::future::{self, BoxFuture};
use http::{HeaderMap, StatusCode};
use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::tools::entity_writer::{EntityWriteError, EntityWriter};
use tidegate_core::plugin::tools::outbound::{
    HttpCall, HttpReply, Outbound, OutboundError, RemoteServer, TcpCall, TcpSend, UdpSend,
};
use tidegate_core::plugin::tools::tasks::{BackgroundTask, Tasks, TasksEnded};
use tidegate_entity::{Doc, Kind};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use uuid::Uuid;

/// A recorded call.
#[derive(Clone, Debug, PartialEq)]
pub enum ToolCall {
    Http(HttpCall),
    Tcp(TcpSend),
    Udp(UdpSend),
    /// A message over TCP that gets a reply.
    Call(RemoteServer, Bytes),
    Insert(Kind, Doc),
    Replace(Kind, Uuid, Doc),
    Delete(Kind, Uuid),
}

/// The results of the next calls, by kind. When a list is empty, a call gets a default result: status 200 without a
/// body, `Ok(())`, or the document that it passed.
#[derive(Debug, Default)]
pub struct ToolScript {
    pub http: VecDeque<Result<HttpReply, OutboundError>>,
    /// For `Outbound::call`.
    pub replies: VecDeque<Result<Bytes, OutboundError>>,
    /// For `Outbound::tcp` and `Outbound::udp`.
    pub sends: VecDeque<Result<(), OutboundError>>,
    pub entity_writer: VecDeque<Result<Doc, EntityWriteError>>,
}

/// Implements all tools with the results of a script.
#[derive(Debug, Default)]
pub struct FakeTools {
    script: Mutex<ToolScript>,
    calls: Mutex<Vec<ToolCall>>,
    tasks: TaskTracker,
    stop: CancellationToken,
}

impl FakeTools {
    pub fn new(script: ToolScript) -> Arc<Self> {
        Arc::new(Self { script: Mutex::new(script), ..Self::default() })
    }

    pub fn tools(self: &Arc<Self>) -> Tools {
        Tools {
            outbound: self.clone(),
            functions: self.clone(),
            entity_writer: self.clone(),
            tasks: self.clone(),
            ..Tools::none()
        }
    }

    /// Returns all calls so far, in order.
    pub fn calls(&self) -> Vec<ToolCall> {
        self.calls.lock().unwrap().clone()
    }

    /// Stops the tasks, as a node does when it stops, and waits until they have ended.
    pub async fn stop(&self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }

    /// Records a call. Returns the script, from which the caller takes the result.
    fn record(&self, call: ToolCall) -> MutexGuard<'_, ToolScript> {
        self.calls.lock().unwrap().push(call);
        self.script.lock().unwrap()
    }
}

/// Creates a reply without headers.
pub fn reply(status: u16, body: &str) -> HttpReply {
    let status = StatusCode::from_u16(status).unwrap();
    HttpReply { status, headers: HeaderMap::new(), body: body.to_owned().into() }
}

impl Outbound for FakeTools {
    fn http(&self, call: HttpCall) -> BoxFuture<'static, Result<HttpReply, OutboundError>> {
        let answer = self.record(ToolCall::Http(call)).http.pop_front();
        Box::pin(future::ready(answer.unwrap_or_else(|| Ok(reply(200, "")))))
    }

    fn tcp(&self, send: TcpSend) -> BoxFuture<'static, Result<(), OutboundError>> {
        Box::pin(future::ready(self.record(ToolCall::Tcp(send)).sends.pop_front().unwrap_or(Ok(()))))
    }

    fn call(&self, call: TcpCall) -> BoxFuture<'static, Result<Bytes, OutboundError>> {
        let answer = self.record(ToolCall::Call(call.remote, call.request)).replies.pop_front();
        Box::pin(future::ready(answer.unwrap_or_else(|| Ok(Bytes::new()))))
    }

    fn udp(&self, send: UdpSend) -> BoxFuture<'static, Result<(), OutboundError>> {
        Box::pin(future::ready(self.record(ToolCall::Udp(send)).sends.pop_front().unwrap_or(Ok(()))))
    }
}

impl EntityWriter for FakeTools {
    fn insert(&self, kind: Kind, doc: Doc) -> BoxFuture<'static, Result<Doc, EntityWriteError>> {
        let answer = self.record(ToolCall::Insert(kind, doc.clone())).entity_writer.pop_front();
        Box::pin(future::ready(answer.unwrap_or(Ok(doc))))
    }

    fn replace(&self, kind: Kind, id: Uuid, doc: Doc) -> BoxFuture<'static, Result<Doc, EntityWriteError>> {
        let answer = self.record(ToolCall::Replace(kind, id, doc.clone())).entity_writer.pop_front();
        Box::pin(future::ready(answer.unwrap_or(Ok(doc))))
    }

    fn delete(&self, kind: Kind, id: Uuid) -> BoxFuture<'static, Result<bool, EntityWriteError>> {
        let answer = self.record(ToolCall::Delete(kind, id)).entity_writer.pop_front();
        Box::pin(future::ready(answer.unwrap_or(Ok(Doc::new())).map(|_| true)))
    }
}

impl Tasks for FakeTools {
    fn spawn(&self, _: &'static str, task: BackgroundTask) -> Result<(), TasksEnded> {
        if self.stop.is_cancelled() {
            return Err(TasksEnded);
        }
        self.tasks.spawn(task(self.stop.clone()));
        Ok(())
    }
}

#[tokio::test]
async fn calls_get_scripted_results_and_are_recorded() {
    use futures_util::FutureExt;

    let script = ToolScript { http: [Ok(reply(503, "away"))].into(), ..ToolScript::default() };
    let fake = FakeTools::new(script);
    let (tools, call) = (fake.tools(), HttpCall::post(RemoteServer::plain("h.test", 80), "/log", "{}"));
    let answers = [(); 2].map(|()| tools.outbound.http(call.clone()).now_or_never().unwrap().unwrap());
    assert_eq!(answers, [reply(503, "away"), reply(200, "")]);
    let doc = Doc::from_iter([("username".to_owned(), "bob".into())]);
    let id = Uuid::from_u128(7);
    assert_eq!(tools.entity_writer.insert(Kind::CONSUMERS, doc.clone()).await, Ok(doc.clone()));
    assert_eq!(tools.entity_writer.replace(Kind::CONSUMERS, id, doc.clone()).await, Ok(doc.clone()));
    assert_eq!(tools.entity_writer.delete(Kind::CONSUMERS, id).await, Ok(true));
    let expected = [
        ToolCall::Http(call.clone()),
        ToolCall::Http(call),
        ToolCall::Insert(Kind::CONSUMERS, doc.clone()),
        ToolCall::Replace(Kind::CONSUMERS, id, doc),
        ToolCall::Delete(Kind::CONSUMERS, id),
    ];
    assert_eq!(fake.calls(), expected);
}
