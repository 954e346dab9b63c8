//! Tests with local name servers. Some of them fail, do not respond, or send malformed responses.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use hickory_resolver::proto::op::{Message, OpCode, ResponseCode};
use hickory_resolver::proto::rr::rdata::CNAME;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};

use super::*;

/// Maximum length of a response over UDP.
const DATAGRAM_MAX: usize = 512;

/// What a name server responds to a query.
enum Reply {
    Records(Vec<Record>),
    Code(ResponseCode),
    /// The header of a response that promises more records than it has.
    Malformed,
    Silence,
}

/// Maps a name and a record type to the reply.
type Zone = Arc<dyn Fn(&str, RecordType) -> Reply + Send + Sync>;

/// Starts a name server for UDP and TCP.
async fn server(zone: impl Fn(&str, RecordType) -> Reply + Send + Sync + 'static) -> SocketAddr {
    let zone: Zone = Arc::new(zone);
    let (udp, tcp) = loop {
        let udp = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        if let Ok(tcp) = TcpListener::bind(udp.local_addr().unwrap()).await {
            break (udp, tcp);
        }
    };
    let address = udp.local_addr().unwrap();
    tokio::spawn(serve_udp(udp, zone.clone()));
    tokio::spawn(async move {
        while let Ok((stream, _)) = tcp.accept().await {
            tokio::spawn(serve_tcp(stream, zone.clone()));
        }
    });
    address
}

async fn serve_udp(socket: UdpSocket, zone: Zone) {
    let mut query = [0; DATAGRAM_MAX];
    loop {
        let (length, client) = socket.recv_from(&mut query).await.unwrap();
        let Some(mut response) = respond(&query[..length], &zone) else { continue };
        if response.len() > DATAGRAM_MAX {
            response = Message::from_vec(&response).unwrap().truncate().to_vec().unwrap();
        }
        socket.send_to(&response, client).await.unwrap();
    }
}

async fn serve_tcp(mut stream: TcpStream, zone: Zone) {
    while let Ok(length) = stream.read_u16().await {
        let mut query = vec![0; usize::from(length)];
        stream.read_exact(&mut query).await.unwrap();
        let Some(response) = respond(&query, &zone) else { continue };
        stream.write_u16(response.len().try_into().unwrap()).await.unwrap();
        stream.write_all(&response).await.unwrap();
    }
}

fn respond(query: &[u8], zone: &Zone) -> Option<Vec<u8>> {
    let request = Message::from_vec(query).unwrap();
    let question = request.queries[0].clone();
    let mut response = Message::response(request.metadata.id, OpCode::Query);
    match zone(&question.name().to_ascii().to_ascii_lowercase(), question.query_type()) {
        Reply::Records(records) => _ = response.add_answers(records),
        Reply::Code(code) => response.metadata.response_code = code,
        Reply::Malformed => {
            let counts = [0, 1, 0xff, 0xff, 0, 0, 0, 0];
            return Some([&query[..2], &[0x81, 0x80], &counts, &query[12..]].concat());
        }
        Reply::Silence => return None,
    }
    response.add_query(question);
    Some(response.to_vec().unwrap())
}

fn record(name: &str, data: impl Into<RData>) -> Record {
    Record::from_rdata(Name::from_ascii(name).unwrap(), 42, data.into())
}

/// Returns an A record with the address 10.0.0.`last`.
fn a(name: &str, last: u8) -> Record {
    record(name, Ipv4Addr::new(10, 0, 0, last))
}

/// Returns a CNAME record.
fn alias(name: &str, of: &str) -> Record {
    record(name, RData::CNAME(CNAME(Name::from_ascii(of).unwrap())))
}

fn service(name: &str, [priority, weight, port]: [u16; 3], host: &str) -> Record {
    record(name, RData::SRV(SRV::new(priority, weight, port, Name::from_ascii(host).unwrap())))
}

fn source(name: &str, record_type: RecordType) -> RecordSource {
    RecordSource { name: Name::from_ascii(name).unwrap(), record_type }
}

fn none() -> Reply {
    Reply::Code(ResponseCode::NXDomain)
}

fn client(servers: &[SocketAddr]) -> DnsClient {
    let options = DnsOptions { servers: servers.to_vec(), hosts_file: "/dev/null".into(), ..DnsOptions::default() };
    DnsClient::with_system(&options, ResolverConfig::default(), &ResolverOpts::default()).unwrap()
}

/// Returns the addresses as in `10.0.0.1:80*5`, with port and weight from SRV records, or else the failure.
fn summary(result: ResolveResult) -> String {
    let address = |address: &HostAddress| {
        let port = address.port.map(|port| format!(":{port}")).unwrap_or_default();
        let weight = address.weight.map(|weight| format!("*{weight}")).unwrap_or_default();
        format!("{}{port}{weight}", address.ip)
    };
    match result {
        Ok(found) => found.addresses.iter().map(address).collect::<Vec<_>>().join(" "),
        Err(ResolveError::NotFound) => "not found".to_owned(),
        Err(ResolveError::Failed(_)) => "failed".to_owned(),
    }
}

async fn check(client: &DnsClient, table: &[(&str, &str)]) {
    for (name, expected) in table {
        assert_eq!(summary(client.lookup(name, None).await), *expected, "{name}");
    }
}

#[tokio::test]
async fn the_record_types_of_a_name_are_queried_in_order() {
    let server = server(|name, record_type| match (name, record_type) {
        ("both.test.", RecordType::SRV) => Reply::Records(vec![service(name, [1, 5, 8080], "four.test.")]),
        ("both.test." | "four.test." | "my_four.test.", RecordType::A) => Reply::Records(vec![a(name, 4)]),
        ("six.test.", RecordType::AAAA) => Reply::Records(vec![record(name, std::net::Ipv6Addr::LOCALHOST)]),
        ("broken.test.", _) => Reply::Code(ResponseCode::ServFail),
        ("no-services.test.", RecordType::SRV) => Reply::Code(ResponseCode::NotImp),
        ("no-services.test.", RecordType::A) => Reply::Records(vec![a(name, 5)]),
        ("six.test." | "four.test.", _) => Reply::Records(Vec::new()),
        _ => none(),
    });
    let client = client(&[server.await]);
    let table = [
        ("both.test.", "10.0.0.4:8080*5"),
        ("four.test.", "10.0.0.4"),
        ("My_four.test.", "10.0.0.4"),
        ("six.test.", "::1"),
        ("no-services.test.", "10.0.0.5"),
        ("none.test.", "not found"),
        ("not a name \u{0}", "not found"),
        ("broken.test.", "failed"),
    ];
    check(&client, &table).await;
    let last = source("both.test.", RecordType::A);
    let found = client.lookup("both.test.", Some(&last)).await.unwrap();
    assert_eq!((found.source, found.ttl), (Some(last), Duration::from_secs(42)));
}

#[tokio::test]
async fn only_the_query_that_had_the_addresses_decides_whether_a_name_is_gone() {
    let server = server(|name, record_type| match (name, record_type) {
        ("gone.test.", RecordType::A) | ("failing.test.", RecordType::SRV | RecordType::AAAA) => none(),
        ("empty.test.", RecordType::A) => Reply::Records(Vec::new()),
        _ => Reply::Code(ResponseCode::Refused),
    });
    let search_domains = vec![Name::from_ascii("other.test.").unwrap()];
    let client = DnsClient { search_domains, ndots: 1, ..client(&[server.await]) };
    for (name, expected) in [("gone.test", "not found"), ("empty.test", "not found"), ("failing.test", "failed")] {
        let last = source(&format!("{name}."), RecordType::A);
        assert_eq!(summary(client.lookup(name, Some(&last)).await), expected, "{name}");
    }
}

#[tokio::test]
async fn services_have_ports_and_weights_and_the_lowest_priority_is_used() {
    let server = server(|name, record_type| match (name, record_type) {
        ("web.test.", RecordType::SRV) => Reply::Records(vec![
            service(name, [2, 1, 1], "backup.test."),
            service(name, [1, 20, 8001], "one.test."),
            service(name, [1, 0, 0], "two.test."),
            service(name, [1, 10, 8003], "missing.test."),
        ]),
        ("gone.test.", RecordType::SRV) => Reply::Records(vec![service(name, [1, 1, 1], ".")]),
        ("loop.test.", RecordType::SRV) => Reply::Records(vec![service(name, [1, 1, 1], "loop.test.")]),
        ("one.test.", RecordType::A) => Reply::Records(vec![a(name, 1)]),
        ("two.test.", RecordType::A) => Reply::Records(vec![a(name, 3), a(name, 2)]),
        _ => none(),
    });
    let client = client(&[server.await]);
    let table = [
        ("web.test.", "10.0.0.1:8001*20 10.0.0.2*1 10.0.0.3*1"),
        ("gone.test.", "not found"),
        ("loop.test.", "not found"),
    ];
    check(&client, &table).await;
    assert_eq!(client.lookup("web.test.", None).await.unwrap().ttl, INCOMPLETE_TTL);
}

#[tokio::test]
async fn aliases_are_followed_up_to_a_limit() {
    let queries = Arc::new(AtomicUsize::new(0));
    let counted = queries.clone();
    let server = server(move |name, record_type| {
        counted.fetch_add(1, Ordering::Relaxed);
        match (name, record_type) {
            ("alias.test.", RecordType::A) => Reply::Records(vec![alias(name, "other.test.")]),
            ("other.test.", RecordType::A) => Reply::Records(vec![alias(name, "a.test."), a("a.test.", 1)]),
            ("loop.test.", _) => Reply::Records(vec![alias(name, "pool.test.")]),
            ("pool.test.", _) => Reply::Records(vec![alias(name, "loop.test.")]),
            _ => none(),
        }
    });
    let client = client(&[server.await]);
    check(&client, &[("alias.test.", "10.0.0.1"), ("loop.test.", "not found")]).await;
    let count = queries.load(Ordering::Relaxed);
    assert!(count < 40, "{count} queries");
}

#[tokio::test]
async fn long_responses_are_repeated_over_tcp_and_their_addresses_are_limited() {
    // Short names, because a response has at most 64 KB.
    let server = server(|name, record_type| match (name, record_type) {
        ("large.", RecordType::A) => Reply::Records((0..60).map(|last| a(name, last)).collect()),
        ("h.", RecordType::A) => {
            Reply::Records((0..3_800_u32).map(|number| record(name, Ipv4Addr::from(number))).collect())
        }
        ("s.", RecordType::SRV) => Reply::Records((0..2_500).map(|port| service(name, [1, 1, port], "a.")).collect()),
        ("a.", RecordType::A) => Reply::Records(vec![a(name, 1)]),
        _ => none(),
    });
    let client = client(&[server.await]);
    for (name, count) in [("large.", 60), ("h.", ADDRESSES_MAX), ("s.", SERVICES_MAX)] {
        assert_eq!(client.lookup(name, None).await.unwrap().addresses.len(), count, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn other_servers_are_used_while_one_fails_or_is_silent() {
    let good = server(|name, record_type| match record_type {
        RecordType::A => Reply::Records(vec![a(name, 1)]),
        _ => none(),
    })
    .await;
    for bad in [Reply::Silence, Reply::Code(ResponseCode::ServFail), Reply::Malformed] {
        let queries = Arc::new(AtomicUsize::new(0));
        let counted = queries.clone();
        let bad = server(move |_, _| {
            counted.fetch_add(1, Ordering::Relaxed);
            match &bad {
                Reply::Code(code) => Reply::Code(*code),
                Reply::Malformed => Reply::Malformed,
                Reply::Silence | Reply::Records(_) => Reply::Silence,
            }
        });
        let client = client(&[bad.await, good]);
        check(&client, &[("a.test.", "10.0.0.1")]).await;
        let first = queries.load(Ordering::Relaxed);
        check(&client, &[("b.test.", "10.0.0.1")]).await;
        assert_eq!((first > 0, queries.load(Ordering::Relaxed)), (true, first));
    }
}

#[tokio::test(start_paused = true)]
async fn servers_that_do_not_respond_properly_cost_a_limited_time() {
    for is_silent in [true, false] {
        let bad = server(move |_, _| if is_silent { Reply::Silence } else { Reply::Malformed }).await;
        let start = tokio::time::Instant::now();
        check(&client(&[bad, bad]), &[("a.test.", "failed")]).await;
        let time = start.elapsed();
        assert!(time < 4 * (SERVER_TIMEOUT_MAX + NEXT_SERVER_DELAY), "{time:?}");
    }
}

#[test]
fn search_domains_complete_a_name_with_few_dots() {
    let name = |text: &str| Name::from_ascii(text).unwrap();
    let check = |text: &str, ndots: usize, expected: &str| {
        let names = complete_names(&name(text), &[name("one.test"), name("test.")], ndots);
        let names: Vec<_> = names.iter().map(Name::to_ascii).collect();
        assert_eq!(names.join(" "), expected, "{text} {ndots}");
    };
    check("a", 1, "a.one.test. a.test. a.");
    check("a.b", 1, "a.b. a.b.one.test. a.b.test.");
    check("a.b", 5, "a.b.one.test. a.b.test. a.b.");
    check("a.b.", 5, "a.b.");
    check("localhost", 1, "localhost.");
}
