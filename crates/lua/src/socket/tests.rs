//! Sockets, against servers on the loopback interface.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use rustls::pki_types::PrivateKeyDer;
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use serde_json::{Value, json};
use tidegate_core::plugin::Step;
use tidegate_core::plugin::tools::Tools;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket, UnixListener};
use tokio::task::spawn_local;
use tokio_rustls::TlsAcceptor;

use crate::engine::current::Phase;
use crate::engine::run;
use crate::options::LuaOptions;
use crate::testing::{ORIGIN, block_on, check_error, evaluate, lua_state, patient_options, request};
use crate::{phase, worker};

/// A server on the loopback interface.
struct Server {
    port: u16,
    open: Rc<Cell<usize>>,
}

impl Server {
    fn start<F: Future + 'static>(serve: impl Fn(TcpStream) -> F + 'static) -> Self {
        block_on(async {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let server = Self { port: listener.local_addr().unwrap().port(), open: Rc::default() };
            let open = Rc::clone(&server.open);
            spawn_local(async move {
                while let Ok((stream, _)) = listener.accept().await {
                    let (open, served) = (Rc::clone(&open), serve(stream));
                    open.set(open.get() + 1);
                    spawn_local(async move {
                        served.await;
                        open.set(open.get() - 1);
                    });
                }
            });
            server
        })
    }

    /// Returns the result of code in which `s` is a connected socket, and `connect` returns further ones.
    fn evaluate(&self, code: &str) -> Result<Value, String> {
        evaluate(&self.code(code))
    }

    fn code(&self, code: &str) -> String {
        let connect = format!("function(options) return ngx.socket.connect('127.0.0.1', {}, options) end", self.port);
        format!("local connect = {connect} local s = assert(connect()) {code}")
    }

    #[track_caller]
    fn check(&self, code: &str, expected: Value) {
        assert_eq!(self.evaluate(code), Ok(expected), "{code}");
    }

    fn wait_until_open(&self, count: usize) {
        block_on(async {
            while self.open.get() != count {
                tokio::time::sleep(std::time::Duration::from_millis(1)).await;
            }
        });
    }
}

async fn echo(stream: impl AsyncRead + AsyncWrite) {
    let (mut reader, mut writer) = tokio::io::split(stream);
    let _ = tokio::io::copy(&mut reader, &mut writer).await;
}

#[test]
fn data_is_sent_and_received_by_patterns() {
    let server = Server::start(echo);
    let code = "local sent = s:send({'a', {1, {'\\r\\n'}}, 'bcdef--12345--'}) local read = s:receiveuntil('--')
        return {sent, s:receive(), s:receive(2), s:receive('1'), read(), read(3), read(3), read(3) == nil}";
    server.check(code, json!([18, "a1", "bc", "d", "ef", "123", "45", true]));
    server.check("s:send('abc') return {s:receive(0), s:receiveany(2), s:receiveany(9)}", json!(["", "ab", "c"]));
    server.check(
        "s:setoption('keepalive', true) return {s:getoption('keepalive'), s:close(), (s:close())}",
        json!([1, 1]),
    );
    // More than the kernel buffers, so that one thread has to read while the other one writes.
    let code = "local t = ngx.thread.spawn(s.receive, s, 2e7) local _, busy = s:receive()
        s:send(('x'):rep(2e7)) return {busy, #select(2, ngx.thread.wait(t))}";
    server.check(code, json!(["socket busy reading", 20_000_000]));
    let code = "s:send('1\\n2\\n') local lines = coroutine.wrap(function()
            while true do coroutine.yield(select(2, pcall(s.receive, s))) end
        end) return lines() .. lines()";
    server.check(code, json!("12"));
}

#[test]
fn failures_are_results_with_the_texts_of_openresty() {
    let server = Server::start(|mut stream| async move { stream.write_all(b"abc").await });
    server.check("return {select(2, s:receive(5))}", json!(["closed", "abc"]));
    server.check("return {s:receive('*a'), select(2, s:setkeepalive())}", json!(["abc", "invalid connection"]));
    server.check("s:close() return {select(2, s:send('a')), (select(2, s:receive()))}", json!(["closed", "closed"]));
    let server = Server::start(echo);
    let code =
        "s:settimeout(1) local _, problem = s:receive() s:settimeout(0) s:send('a\\n') return {problem, s:receive()}";
    server.check(code, json!(["timeout", "a"]));
    server.check("s:send('a\\nb') s:receive() return select(2, s:setkeepalive())", json!("unread data in buffer"));
    // The port stays bound, so that nothing else listens on it.
    let unused = tokio::net::TcpSocket::new_v4().unwrap();
    unused.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let code = format!("return select(2, ngx.socket.connect('127.0.0.1', {}))", unused.local_addr().unwrap().port());
    assert_eq!(evaluate(&code), Ok(json!("connection refused")));
    check_error("ngx.socket.tcp():connect('127.0.0.1', 70000)", "test.lua:1: bad port number: 70000");
    check_error("ngx.socket.tcp():send({true})", "bad data type boolean found");
}

#[test]
fn pools_reuse_connections_and_are_bounded() {
    let server = Server::start(echo);
    for reuses in 0..3 {
        server.check("local n = s:getreusedtimes() assert(s:setkeepalive()) return n", json!(reuses));
    }
    let code = "local all = {} for i = 1, 5 do all[i] = connect({pool = 'p', pool_size = 2}) end
        for _, s in ipairs(all) do s:send('\\n') s:receive() s:setkeepalive() end";
    server.check(code, json!(null));
    server.wait_until_open(2);
    server.check("for _ = 1, 2 do s = connect({pool = 'p'}) s:send('\\n') s:receive() s:close() end", json!(null));
    server.check("s:send('\\n') s:receive() return s:setkeepalive(1)", json!(1));
    server.wait_until_open(0);
    let code = "local options = {pool = 'q', pool_size = 1, backlog = 1} local first = connect(options)
        local second = ngx.thread.spawn(connect, options) local _, third = connect(options) first:setkeepalive()
        return {third, select(2, ngx.thread.wait(second)):getreusedtimes()}";
    server.check(code, json!(["too many waiting connect operations", 1]));
}

#[test]
fn a_connection_that_the_server_has_closed_is_not_reused() {
    let server = Server::start(|mut stream| async move { stream.write_all(b"a").await });
    // The second connection shows that the end of the first one has arrived.
    let code =
        "s:receive(1) local later = connect() later:receive('*a') s:setkeepalive() return connect():getreusedtimes()";
    server.check(code, json!(0));
}

#[test]
fn sockets_close_with_their_call() {
    let server = Server::start(echo);
    server.check("kept = s s:send('\\n') s:receive()", json!(null));
    server.wait_until_open(0);
    server.check("return select(2, kept:send('a'))", json!("closed"));
    // The client leaves while the code waits.
    let (lua, mut fixture) = (lua_state(&Tools::none()).unwrap(), request());
    let code = lua.load(server.code("kept = s s:send('\\n') s:receive() is_open = true s:receive()")).into_function();
    block_on(async {
        let mut step = phase::step(&lua, Phase::Access, ORIGIN, &code.unwrap(), (), &mut fixture.exchange());
        while !lua.globals().get::<bool>("is_open").unwrap() {
            let Step::Wait(wait) = step else { panic!("{step:?}") };
            step = wait.await(&mut fixture.exchange());
        }
        assert_eq!(server.open.get(), 1);
    });
    server.wait_until_open(0);
}

#[test]
fn an_endless_response_is_not_buffered() {
    worker::replace(LuaOptions { memory_bytes_max: 8 << 20, ..patient_options() }).unwrap();
    let server =
        Server::start(|mut stream| async move { tokio::io::copy(&mut tokio::io::repeat(0), &mut stream).await });
    let problem = "no memory: the sockets of a worker buffer at most 4194304 bytes";
    server.check("return (select(2, s:receive('*a')))", json!(problem));
    server.check("return #s:receive(1e6)", json!(1_000_000));
}

#[test]
fn tls_verifies_the_server_and_presents_a_client_certificate() {
    let identity = |name: &str| rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
    let (own, client) = (identity("server.test"), identity("client.test"));
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut clients = RootCertStore::empty();
    clients.add(client.cert.der().clone()).unwrap();
    let clients = WebPkiClientVerifier::builder_with_provider(clients.into(), provider.clone()).allow_unauthenticated();
    let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let key = PrivateKeyDer::try_from(own.signing_key.serialize_der()).unwrap();
    let config = config.with_client_cert_verifier(clients.build().unwrap());
    let acceptor = TlsAcceptor::from(Arc::new(config.with_single_cert(vec![own.cert.der().clone()], key).unwrap()));
    let server = Server::start(move |stream| {
        let accepted = acceptor.accept(stream);
        async move {
            let Ok(mut stream) = accepted.await else { return };
            let session = stream.get_ref().1;
            let greeting =
                format!("{} {}\n", session.server_name().unwrap_or("-"), session.peer_certificates().is_some());
            let _ = stream.write_all(greeting.as_bytes()).await;
            echo(stream).await;
        }
    });
    let greeting = |arguments| format!("local ok, problem = s:sslhandshake({arguments}) return problem or s:receive()");
    server.check(&greeting("nil, 'a.test'"), json!("a.test false"));
    server.check(&greeting("nil, 'server.test', true"), json!("20: unable to get local issuer certificate"));
    server.check(&greeting("nil, nil, true"), json!("20: unable to get local issuer certificate"));
    server.check("s:sslhandshake() s:receive() return s:setkeepalive()", json!(1));
    let unverified = "the connection from the pool was not verified; name another pool";
    server.check(&greeting("nil, 'server.test', true"), json!(unverified));

    let bundle = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&bundle, own.cert.pem()).unwrap();
    worker::replace(LuaOptions { trusted_certificates: vec![bundle.path().into()], ..patient_options() }).unwrap();
    server.check(&greeting("nil, 'server.test', true"), json!("server.test false"));
    server.check(&greeting("nil, 'other.test', true"), json!("certificate host mismatch"));
    let (certificate, key) = (client.cert.pem(), client.signing_key.serialize_pem());
    let code = format!("assert(s:setclientcert([[{certificate}]], [[{key}]])) {}", greeting("false, nil, true"));
    server.check(&code, json!("- true"));
}

#[test]
fn unix_sockets_and_datagrams_work() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("socket");
    let port = block_on(async {
        let (listener, udp) = (UnixListener::bind(&path).unwrap(), UdpSocket::bind("127.0.0.1:0").await.unwrap());
        let port = udp.local_addr().unwrap().port();
        spawn_local(async move { echo(listener.accept().await.unwrap().0).await });
        spawn_local(async move {
            let mut data = [0; 16];
            let (len, from) = udp.recv_from(&mut data).await.unwrap();
            udp.send_to(&data[..len], from).await.unwrap();
            std::future::pending::<()>().await;
        });
        port
    });
    let code =
        format!("local s = ngx.socket.connect('unix:{}', {{}}) s:send('a\\n') return s:receive()", path.display());
    assert_eq!(evaluate(&code), Ok(json!("a")));
    let code = format!(
        "local s = ngx.socket.udp() s:setpeername('127.0.0.1', {port}) s:send({{'a', 1}}) local echoed = s:receive()
        s:settimeout(1) return {{echoed, select(2, s:receive()), s:close()}}"
    );
    assert_eq!(evaluate(&code), Ok(json!(["a1", "timeout", 1])));
}

#[test]
fn luasocket_works_in_the_phases_that_cannot_wait() {
    use std::io::{BufRead, BufReader, Write};
    let (server, receiver) =
        (std::net::TcpListener::bind("127.0.0.1:0").unwrap(), std::net::UdpSocket::bind("127.0.0.1:0").unwrap());
    let code = format!(
        "socket.sleep(0.001)
        local body, status = socket.http.request('http://127.0.0.1:{}/')
        assert(socket.udp():sendto(body .. status, '127.0.0.1', {}))",
        server.local_addr().unwrap().port(),
        receiver.local_addr().unwrap().port()
    );
    let phases = [Phase::Init, Phase::InitWorker, Phase::HeaderFilter, Phase::BodyFilter, Phase::Log];
    std::thread::spawn(move || {
        for stream in server.incoming().take(phases.len()).flatten() {
            BufReader::new(&stream).lines().find(|line| line.as_ref().unwrap().is_empty());
            (&stream).write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok").unwrap();
        }
    });
    let lua = lua_state(&Tools::none()).unwrap();
    let (code, mut received) = (lua.load(code).into_function().unwrap(), [0; 5]);
    for phase in phases {
        block_on(async { run::call(&lua, phase, ORIGIN, &code, ()) }).unwrap();
        receiver.recv(&mut received).unwrap();
        assert_eq!(&received, b"ok200");
    }
}
