//! What the server, the service and the client receive, and what the cache reuses.

use std::sync::Arc;

use futures_util::future::{self, BoxFuture};
use http::{HeaderMap, HeaderName, HeaderValue, Method};
use serde_json::{Value, json};
use tidegate_base::random::Random;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::directory::CredentialRef;
use tidegate_core::plugin::exchange::external_user::ExternalUser;
use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::tools::outbound::{
    HttpCall, HttpReply, Outbound, OutboundError, RemoteServer, TcpCall, TcpSend, UdpSend,
};
use tidegate_core::plugin::{Exchange, Plugin, PluginResponse, Step};
use tidegate_core::testing::search::Seeds;
use tidegate_entity::Kind;
use tidegate_entity::write::{Intent, prepare_standalone};
use tidegate_plugin_kit::identity::AcceptedTokens;
use uuid::Uuid;

use crate::testing::tools::{FakeTools, ToolCall, ToolScript, build_with, reply};
use crate::testing::{ExchangeFixture, declarations, describe, principal};

type Outcome = Result<HttpReply, OutboundError>;
type Lines<'a> = &'a [(&'static str, &'a str)];

const URL: &str = "https://auth.test/verify?a=1";

/// An instance of the plugin, and the fake server that it calls.
struct Fixture {
    plugin: Box<dyn Plugin>,
    tools: Arc<FakeTools>,
}

impl Fixture {
    /// After `outcomes`, the server responds with 200 and no headers.
    fn new(mut config: Value, outcomes: impl IntoIterator<Item = Outcome>) -> Self {
        config.as_object_mut().unwrap().entry("url").or_insert(URL.into());
        let tools = FakeTools::new(ToolScript { http: outcomes.into_iter().collect(), ..ToolScript::default() });
        Self { plugin: build_with("forward-auth", config, &tools, None), tools }
    }

    async fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        match self.plugin.access(exchange) {
            Step::Wait(resume) => (resume.await)(exchange),
            step => step,
        }
    }

    /// Returns whether the server was asked about a request, after `change` has been applied to its exchange.
    async fn asks(&self, headers: Lines<'_>, change: fn(&mut Exchange<'_>)) -> bool {
        let before = self.calls().len();
        let mut request = request("/path", headers);
        let mut exchange = request.exchange();
        change(&mut exchange);
        self.access(&mut exchange).await;
        self.calls().len() > before
    }

    fn calls(&self) -> Vec<HttpCall> {
        let http = |call| if let ToolCall::Http(call) = call { Some(call) } else { None };
        self.tools.calls().into_iter().filter_map(http).collect()
    }
}

fn request(target: &str, headers: Lines<'_>) -> ExchangeFixture {
    headers.iter().fold(ExchangeFixture::get(target), |request, (name, value)| request.with_header(name, value))
}

fn response(status: u16, headers: Lines<'_>) -> HttpReply {
    let lines = headers.iter().map(|(name, value)| (HeaderName::from_static(name), value.parse().unwrap()));
    HttpReply { headers: lines.collect(), ..reply(status, "body") }
}

fn sorted(headers: &HeaderMap) -> Vec<String> {
    let mut lines = Vec::from_iter(headers.iter().map(|(name, value)| format!("{name}: {}", value.to_str().unwrap())));
    lines.sort();
    lines
}

#[tokio::test]
async fn the_server_gets_a_get_request_that_describes_the_routed_one() {
    let fixture = Fixture::new(json!({}), []);
    let mut request = request(
        "/public/../a%20b?c=%2F",
        &[
            ("host", "A.test:8000"),
            ("cookie", "session=1"),
            ("content-length", "5"),
            ("expect", "100-continue"),
            ("connection", "upgrade, x-hop, x-consumer-id"),
            ("upgrade", "websocket"),
            ("x-hop", "1"),
            ("if-none-match", "*"),
            ("x-forwarded-proto", "https"),
            ("x-consumer-username", "forged"),
        ],
    );
    request.request.method = Method::DELETE;
    request.request_edits.headers.set(&HeaderName::from_static("x-consumer-id"), HeaderValue::from(7));
    let mut exchange = request.exchange();
    exchange.path = b"/a b";
    assert_eq!(describe(&fixture.access(&mut exchange).await), "continue");

    let call = fixture.calls().remove(0);
    assert_eq!((&call.method, call.target.as_str(), call.body.len()), (&Method::GET, "/verify?a=1", 0));
    assert_eq!(call.remote, RemoteServer::tls("auth.test", 443, true));
    let expected = [
        "cookie: session=1",
        "x-consumer-id: 7",
        "x-forwarded-for: 127.0.0.1",
        "x-forwarded-host: a.test:8000",
        "x-forwarded-method: DELETE",
        "x-forwarded-proto: http",
        "x-forwarded-uri: /a%20b?c=%2F",
        "x-real-ip: 127.0.0.1",
    ];
    assert_eq!(sorted(&call.headers), expected);
}

#[tokio::test]
async fn a_list_selects_the_headers_and_a_trusted_proxy_states_only_the_scheme() {
    let fixture = Fixture::new(json!({"request_headers": ["X-Token", "X-Forwarded-Ssl", "X-Forwarded-Host"]}), []);
    let names = ["x-token", "x_token", "cookie", "x-forwarded-ssl", "x-forwarded-host", "x-forwarded-proto"];
    let mut request = request("/path", &names.map(|name| (name, "https")));
    request.details.is_peer_trusted = true;
    fixture.access(&mut request.exchange()).await;

    let headers = fixture.calls().remove(0).headers;
    let passed = names.map(|name| headers.get(name).is_some_and(|value| value == "https"));
    assert_eq!(passed, [true, true, false, true, false, true]);
}

/// The client sends names that the server or the service trusts, in any punctuation, and lists some in `Connection`.
#[tokio::test]
async fn random_forgeries_reach_neither_the_server_nor_the_service() {
    const OF_SERVER: [&str; 6] =
        ["x-forwarded-uri", "x-forwarded-for", "x-forwarded-prefix", "x-real-ip", "x-original-method", "forwarded"];
    const OF_BOTH: [&str; 3] = ["x-consumer-id", "x-credential-identifier", "x-original-url"];
    const OF_SERVICE: [&str; 3] = ["x-user", "x-user-role", "authorization"];
    let is_forged = |headers: &HeaderMap, names: &[&str]| {
        headers.values().any(|value| names.iter().chain(&OF_BOTH).any(|name| *value == format!("forged {name}")))
    };

    for seed in &mut Seeds::search(0..200) {
        let random = &mut Random(seed);
        let stated = Vec::from_iter(OF_SERVICE.into_iter().filter(|_| random.chance(0.5)).map(|name| (name, "true")));
        let config = json!({"user_header": "X-User", "upstream_headers": ["X-User-Role", "Authorization", "x-user"]});
        let fixture = Fixture::new(config, [Ok(response(200, &stated))]);
        let mut request = ExchangeFixture::get("/path");
        for _ in 0..random.between(1, 8) {
            let name = random.pick(&[&OF_SERVER[..], &OF_BOTH, &OF_SERVICE].concat());
            let alias = name.chars().map(|it| if it == '-' { random.pick(&['-', '-', '_', '.', '~']) } else { it });
            let alias: HeaderName = String::from_iter(alias).parse().unwrap();
            request.request.headers.append(alias, format!("forged {name}").parse().unwrap());
            if random.chance(0.3) {
                request = request.with_header("connection", name);
            }
        }
        let mut exchange = request.exchange();
        fixture.access(&mut exchange).await;

        let of_server = fixture.calls().remove(0).headers;
        assert!(!is_forged(&of_server, &OF_SERVER) && of_server["x-forwarded-uri"] == "/path", "{of_server:?}");
        let of_service = exchange.headers();
        assert!(!is_forged(&of_service, &OF_SERVICE), "{of_service:?}");
        for name in OF_SERVICE {
            let count = usize::from(stated.contains(&(name, "true")));
            assert_eq!(of_service.get_all(name).iter().count(), count, "{of_service:?}");
        }
    }
}

#[tokio::test]
async fn a_refusal_goes_to_the_client_without_the_headers_of_its_connection() {
    let kept = [("location", "/login"), ("set-cookie", "a=1"), ("set-cookie", "b=2"), ("www-authenticate", "Basic")];
    let dropped = [
        ("connection", "x-hop"),
        ("x-hop", "1"),
        ("transfer-encoding", "chunked"),
        ("fly-replay", "app=other"),
        ("content-type", "application/vnd.fly.replay+json"),
    ];
    for code in [302, 304, 401, 429] {
        let fixture = Fixture::new(json!({}), [Ok(response(code, &[&kept[..], &dropped].concat()))]);
        let step = fixture.access(&mut request("/", &[]).exchange()).await;
        let Step::Respond(PluginResponse::Exit { status, headers, body }) = step else { panic!("{step:?}") };
        assert_eq!((status.as_u16(), &body[..], fixture.calls().len()), (code, &b"body"[..], 1));
        assert_eq!(sorted(&HeaderMap::from_iter(headers)), sorted(&response(code, &kept).headers));
    }
}

#[tokio::test]
async fn a_message_that_repeats_a_token_is_no_cause_for_operators() {
    for (message, expected) in [("expired", "401 as it stands"), ("unknown: hunter2", "401 streamed")] {
        let fixture = Fixture::new(json!({}), [Ok(reply(401, &json!({ "message": message }).to_string()))]);
        let mut request = request("/", &[("authorization", "Bearer hunter2")]);
        assert_eq!(describe(&fixture.access(&mut request.exchange()).await), expected);
    }
}

#[tokio::test]
async fn failures_admit_nobody_name_their_cause_and_are_not_cached() {
    let remote = || "auth.test:443".to_owned();
    let broken = || Err(OutboundError::Broken { remote: remote(), reason: "reset".to_owned() });
    for (outcomes, cause) in [
        (vec![Ok(reply(500, ""))], "auth.test:443 responded with status 500"),
        (vec![Ok(reply(101, ""))], "status 101"),
        (vec![Ok(response(200, &[("x-user", "ann"), ("x-user", "bob")]))], "several users in x-user"),
        (vec![Err(OutboundError::Busy)], "too many calls"),
        (vec![Err(OutboundError::Handshake { remote: remote(), reason: "expired".to_owned() })], "TLS handshake"),
        (vec![Err(OutboundError::ReplyTooLarge { remote: remote(), body_max: 1 })], "longer than"),
        (vec![broken(), broken()], "reset"),
    ] {
        let fixture = Fixture::new(json!({"user_header": "x-user", "cache_ttl": 60}), outcomes);
        let step = fixture.access(&mut request("/path", &[]).exchange()).await;
        assert!(matches!(&step, Step::Fail(reason) if reason.contains(cause)), "{step:?}");
        assert!(fixture.asks(&[], |_| {}).await, "{cause}");
    }

    let fixture = Fixture::new(json!({}), [broken()]);
    assert_eq!(describe(&fixture.access(&mut request("/", &[]).exchange()).await), "continue");
}

#[tokio::test(start_paused = true)]
async fn the_timeout_also_ends_a_call_that_waits_for_its_turn() {
    struct Full;
    type Call<T> = BoxFuture<'static, Result<T, OutboundError>>;
    impl Outbound for Full {
        fn http(&self, _: HttpCall) -> Call<HttpReply> {
            Box::pin(future::pending())
        }

        fn tcp(&self, _: TcpSend) -> Call<()> {
            unreachable!()
        }

        fn call(&self, _: TcpCall) -> Call<bytes::Bytes> {
            unreachable!()
        }

        fn udp(&self, _: UdpSend) -> Call<()> {
            unreachable!()
        }
    }

    let tools = Tools { outbound: Arc::new(Full), ..Tools::none() };
    let plugin = crate::testing::build_with("forward-auth", json!({ "url": URL }), &tools).unwrap();
    let step = Fixture { plugin, tools: Arc::default() }.access(&mut request("/", &[]).exchange()).await;
    assert!(matches!(&step, Step::Fail(reason) if reason.ends_with("auth.test:443: timeout")), "{step:?}");
}

#[tokio::test]
async fn refreshed_cookies_join_those_of_the_service_and_are_not_cached() {
    let cookies = [("set-cookie", "a=1"), ("set-cookie", "b=2")];
    let fixture = Fixture::new(json!({"cache_ttl": 60}), [Ok(response(200, &cookies))]);
    let mut request = request("/path", &[]);
    let mut exchange = request.exchange();
    fixture.access(&mut exchange).await;

    let mut head = ResponseHead::default();
    head.headers.append("set-cookie", HeaderValue::from_static("own=3"));
    fixture.plugin.header_filter(&mut exchange, &mut head);
    assert_eq!(sorted(&head.headers), ["set-cookie: a=1", "set-cookie: b=2", "set-cookie: own=3"]);
    assert!(fixture.asks(&[], |_| {}).await);
}

#[tokio::test]
async fn a_user_belongs_to_one_server_and_is_no_consumer() {
    let id_of = async |url: &str, name: &str| {
        let config = json!({"url": url, "user_header": "X-User"});
        let fixture = Fixture::new(config, [Ok(response(202, &[("x-user", name)]))]);
        let mut request = request("/", &[]);
        let mut exchange = request.exchange();
        fixture.access(&mut exchange).await;

        assert!(exchange.consumer.is_none() && exchange.headers()["x-credential-identifier"] == name);
        let user = ExternalUser::of(exchange.extensions, exchange.credential).unwrap();
        assert_eq!(user.subject(), name);
        user.credential().id
    };

    let ann = id_of(URL, "ann").await;
    assert_eq!(ann.to_string(), "474f1452-0a66-5908-9ebd-c8fb3bd1b1a3", "stored counts and usage depend on the id");
    assert_eq!(id_of("https://AUTH.test:443/verify?group=admin", "ann").await, ann);
    for (url, name) in [(URL, "Ann"), ("https://other.test/verify", "ann"), ("https://auth.test/other", "ann")] {
        assert_ne!(id_of(url, name).await, ann, "{url} {name}");
    }
}

#[tokio::test]
async fn an_authenticated_consumer_remains_and_the_anonymous_one_does_not() {
    let consumer = principal(1, Some("app"), None);
    for credential in [Some(CredentialRef { id: Uuid::from_u128(2) }), None] {
        let fixture = Fixture::new(json!({"user_header": "X-User"}), [Ok(response(200, &[("x-user", "ann")]))]);
        let mut request = request("/", &[]);
        let mut exchange = request.exchange();
        exchange.consumer = Some(&*consumer);
        exchange.credential = credential;
        fixture.access(&mut exchange).await;
        assert_eq!(exchange.consumer.is_some(), credential.is_some());
    }
}

#[tokio::test]
async fn clients_without_a_name_differ_for_proxy_cache_by_their_headers() {
    let fixture = Fixture::new(json!({"user_header": "X-User"}), [Ok(response(200, &[("x-user", "")]))]);
    let mut tokens = Vec::new();
    for (token, id) in [("ann", "1"), ("ann", "2"), ("bob", "1")] {
        let mut request = request("/", &[("x-token", token), ("x-request-id", id)]);
        let mut exchange = request.exchange();
        fixture.access(&mut exchange).await;
        assert_eq!(exchange.credential, None);
        tokens.push(exchange.extensions.remove::<AcceptedTokens>().unwrap().0);
    }
    assert!(tokens[0] == tokens[1] && tokens[0] != tokens[2]);
}

#[tokio::test]
async fn the_cache_serves_only_equal_requests_until_its_time_ends() {
    let headers = [("cookie", "a=1"), ("x-token", "ann")];
    let uncached = Fixture::new(json!({}), []);
    assert!(uncached.asks(&headers, |_| {}).await && uncached.asks(&headers, |_| {}).await);

    let differences: [fn(&mut Exchange<'_>); 8] = [
        |exchange| exchange.request_edits.method = Some(Method::POST),
        |exchange| exchange.path = b"/other",
        |exchange| exchange.request_edits.query = Some("a=1".to_owned()),
        |exchange| exchange.client_ip = [192, 0, 2, 1].into(),
        |exchange| exchange.request_edits.headers.remove(&HeaderName::from_static("x-token")),
        |exchange| exchange.request_edits.headers.append(&HeaderName::from_static("x-token"), HeaderValue::from(1)),
        |exchange| exchange.now_ms += 60_000,
        |exchange| exchange.now_ms -= 1,
    ];
    for (number, difference) in differences.into_iter().enumerate() {
        // Each instance has the same config, and must not find the entries of the others.
        let fixture = Fixture::new(json!({"cache_ttl": 60}), []);
        assert!(fixture.asks(&headers, |_| {}).await);
        let reordered = [headers[1], ("traceparent", "1"), headers[0]];
        let is_asked = fixture.asks(&reordered, |exchange| {
            exchange.now_ms += 59_999;
            exchange.request_edits.headers.set_request_id(&HeaderName::from_static("x-id"), HeaderValue::from(1));
        });
        assert!(!is_asked.await);
        assert!(fixture.asks(&headers, difference).await, "{number}");
    }
}

#[tokio::test]
async fn the_key_leaves_out_the_traces_of_proxies_but_nothing_that_can_identify_a_client() {
    let traces = ["fly-traceparent", "fly-tracestate", "sentry-trace", "x-amz-cf-id", "x-azure-ref"];
    let identifying = ["baggage", "fly-client-ip", "fly-src", "x-azure-fdid"];
    for name in traces.into_iter().chain(identifying) {
        let fixture = Fixture::new(json!({"cache_ttl": 60}), []);
        assert!(fixture.asks(&[(name, "1")], |_| {}).await);
        assert_eq!(fixture.asks(&[(name, "2")], |_| {}).await, identifying.contains(&name), "{name}");

        let listing = Fixture::new(json!({"cache_ttl": 60, "request_headers": [name]}), []);
        assert!(listing.asks(&[(name, "1")], |_| {}).await);
        assert!(listing.asks(&[(name, "2")], |_| {}).await, "{name}");
    }
}

#[tokio::test]
async fn a_partial_key_never_leaves_out_credentials_or_spreads_a_public_path() {
    let config =
        json!({"cache_ttl": 60, "cache_key": ["host"], "request_headers": ["Cookie"], "user_header": "X-User"});
    let outcomes = [response(200, &[]), response(401, &[]), response(200, &[("x-user", "ann")])];
    let fixture = Fixture::new(config, outcomes.map(Ok));
    assert!(fixture.asks(&[], |_| {}).await, "a public path");
    assert!(fixture.asks(&[], |_| {}).await, "a protected path");
    assert!(fixture.asks(&[("cookie", "ann")], |_| {}).await);

    let mut request = request("/other?a=1", &[("cookie", "ann"), ("accept", "*/*"), ("x-user", "bob")]);
    let mut exchange = request.exchange();
    exchange.path = b"/other";
    assert_eq!(describe(&fixture.plugin.access(&mut exchange)), "continue");
    assert!(exchange.credential.is_some() && exchange.headers()["x-user"] == "ann");
    assert!(fixture.asks(&[("cookie", "bob")], |_| {}).await && fixture.asks(&[], |_| {}).await);
}

#[test]
fn configs_that_cannot_work_are_refused_with_the_reason() {
    for (config, reason) in [
        (json!({"url": "ftp://auth.test"}), "must begin with http://"),
        (json!({"url": "http://me:pw@auth.test"}), "remove the user and the password"),
        (json!({"url": URL, "upstream_headers": ["Content-Length"]}), "writes the header 'Content-Length' itself"),
        (json!({"url": URL, "user_header": "X-Forwarded-For"}), "writes the header 'X-Forwarded-For' itself"),
        (json!({"url": URL, "cache_key": ["cookie"]}), "expected one of: method, host, path, query, ip"),
    ] {
        let input = json!({"name": "forward-auth", "config": config}).as_object().unwrap().clone();
        let rejection = prepare_standalone(Kind::PLUGINS, input, Intent::Insert, &declarations(), 0).err().unwrap();
        assert!(format!("{rejection:?}").contains(reason), "{rejection:?}");
    }
}
