//! The plugin `acme` with an authority that is busy. Pebble has no limits, so the authority is a mock on loopback.

use std::collections::HashMap;
use std::io::{BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rcgen::{CertificateParams, Issuer, KeyPair, PKCS_ECDSA_P256_SHA256, PublicKeyData, SignatureAlgorithm};
use serde_json::{Value, json};
use x509_parser::prelude::{FromDer, X509CertificationRequest};

use crate::harness::backend::{Backend, read_head};
use crate::harness::process::{Node, START_LIMIT};

/// The path, the status, `Retry-After` and the text of a response that replaces the usual one once.
type Refusal = (&'static str, u16, u64, &'static str);

/// An authority for one order at a time, which needs no challenge.
#[derive(Default)]
struct BusyAuthority {
    refusals: Vec<Refusal>,
    paths: Vec<String>,
    certificate: Option<String>,
    /// The time before which a path must not be requested, and the paths that were requested earlier.
    closed_until: HashMap<String, Instant>,
    early: Vec<String>,
}

struct RequestedKey(Vec<u8>);

impl PublicKeyData for RequestedKey {
    fn der_bytes(&self) -> &[u8] {
        &self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

impl BusyAuthority {
    fn serve(&mut self, mut stream: TcpStream) -> Option<()> {
        let mut reader = BufReader::new(stream.try_clone().ok()?);
        let (head, mut body) = (read_head(&mut reader)?, Vec::new());
        reader.take(head.length).read_to_end(&mut body).ok()?;
        let (path, base) = (head.text.split(' ').nth(1)?, format!("http://{}", stream.local_addr().ok()?));
        self.paths.push(path.to_owned());
        if self.closed_until.get(path).is_some_and(|end| Instant::now() < *end) {
            self.early.push(path.to_owned());
        }
        let (status, pause_s, body) = match self.refusals.iter().position(|refusal| refusal.0 == path) {
            Some(at) => match self.refusals.remove(at) {
                (_, status, pause_s, "") => (status, pause_s, "<html>".to_owned()),
                (_, status, pause_s, detail) => {
                    let problem = json!({"type": "urn:ietf:params:acme:error:rateLimited", "detail": detail});
                    (status, pause_s, problem.to_string())
                }
            },
            None => self.usual(&base, path, &body),
        };
        let closed = if path == "/finalize" && status == 200 { "/order" } else { path };
        self.closed_until.insert(closed.to_owned(), Instant::now() + Duration::from_secs(pause_s));
        let head = format!(
            "HTTP/1.1 {status} X\r\nReplay-Nonce: n\r\nLocation: {base}/order\r\nRetry-After: {pause_s}\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\nConnection: close\r\n\r\n",
            body.len()
        );
        stream.write_all((head + &body).as_bytes()).ok()
    }

    fn usual(&mut self, base: &str, path: &str, body: &[u8]) -> (u16, u64, String) {
        let url = |name: &str| format!("{base}/{name}");
        let order = |status: &str| json!({"status": status, "authorizations": [], "finalize": url("finalize"), "certificate": url("cert")});
        let (pause_s, body) = match path {
            "/directory" => {
                (0, json!({"newNonce": url("nonce"), "newAccount": url("account"), "newOrder": url("new")}))
            }
            "/nonce" => return (200, 0, String::new()),
            "/account" => (0, json!({})),
            "/new" => (0, order("ready")),
            "/order" => (0, order(if self.certificate.is_some() { "valid" } else { "ready" })),
            "/finalize" => {
                self.certificate = Some(issued(body));
                (1, order("processing"))
            }
            "/cert" => return (200, 0, self.certificate.clone().unwrap()),
            _ => return (404, 0, String::new()),
        };
        (200, pause_s, body.to_string())
    }

    fn count(&self, path: &str) -> usize {
        self.paths.iter().filter(|requested| *requested == path).count()
    }
}

/// Returns the certificate for a request to finalize an order.
fn issued(body: &[u8]) -> String {
    let member = |json: &[u8], name: &str| {
        URL_SAFE_NO_PAD.decode(serde_json::from_slice::<Value>(json).unwrap()[name].as_str().unwrap()).unwrap()
    };
    let der = member(&member(body, "payload"), "csr");
    let (_, request) = X509CertificationRequest::from_der(&der).unwrap();
    let key = RequestedKey(request.certification_request_info.subject_pki.subject_public_key.data.to_vec());
    let issuer = Issuer::new(CertificateParams::default(), KeyPair::generate().unwrap());
    CertificateParams::new(["0.test".to_owned()]).unwrap().signed_by(&key, &issuer).unwrap().pem()
}

/// Starts an authority, and makes the node order `count` names from it, with `api_uri` ending in `path`.
fn order_from(node: &Node, path: &str, count: usize, refusals: &[Refusal]) -> Arc<Mutex<BusyAuthority>> {
    let authority = Arc::new(Mutex::new(BusyAuthority { refusals: refusals.to_vec(), ..BusyAuthority::default() }));
    let served = Arc::clone(&authority);
    let backend = Backend::with_handler(move |stream| _ = served.lock().unwrap().serve(stream));
    let domains = Vec::from_iter((0..count).map(|number| format!("{number}.test")));
    let config =
        json!({"api_uri": backend.url() + path, "account_email": "a@b.test", "domains": domains, "cert_type": "ecc"});
    node.admin_ok("PUT", "/plugins/acme", &json!({"name": "acme", "config": config}));
    authority
}

/// Waits until no name is being ordered and all meet the condition, and returns them.
fn names_when(node: &mut Node, condition: impl Fn(&Value) -> bool) -> Vec<Value> {
    let mut names: Vec<Value> = Vec::new();
    node.wait_for("the names do not reach their state", START_LIMIT, |node| {
        names = serde_json::from_value(node.read("/acme/names")["data"].take()).unwrap();
        !names.is_empty() && names.iter().all(|name| name["state"] != "ordering" && condition(name))
    });
    names
}

fn has_error(text: &str) -> impl Fn(&Value) -> bool {
    move |name| name["last_error"].as_str().is_some_and(|error| error.contains(text))
}

#[test]
fn an_order_continues_after_each_demanded_pause_and_outlasts_a_new_spelling_of_its_authority() {
    let mut node = Node::started([("database", "embedded")]);
    let authority = order_from(&node, "/directory", 1, &[("/finalize", 429, 1, "busy"), ("/cert", 503, 1, "busy")]);
    let before = names_when(&mut node, |name| name["state"] == "valid");
    let totals = || ["/account", "/new"].map(|path| authority.lock().unwrap().count(path));
    assert_eq!((totals(), authority.lock().unwrap().early.len()), ([1, 1], 0));

    let plugin = node.read("/plugins/acme");
    let base = plugin["config"]["api_uri"].as_str().unwrap().trim_end_matches("/directory");
    node.admin_ok("PATCH", "/plugins/acme", &json!({"config": {"api_uri": base, "domains": ["0.test", "1.test"]}}));
    let after = names_when(&mut node, |name| name["state"] == "valid");
    assert_eq!((totals(), after.len(), &after[0]), ([1, 2], 2, &before[0]));
}

#[test]
fn a_refusal_that_concerns_all_names_holds_them_all() {
    let mut node = Node::started([("database", "embedded")]);
    let mut authorities = Vec::new();
    for (path, refusal @ (refused, ..), error) in [
        ("/directory", ("/account", 429, 3_600, "too many registrations"), "too many registrations"),
        ("/directory", ("/account", 403, 0, "not from this address"), "not from this address"),
        ("", ("/directory", 503, 0, ""), "the authority is unavailable: it responded with status 503"),
        ("/directory", ("/nonce", 429, 3_600, ""), "the authority is unavailable: it responded with status 429"),
    ] {
        let authority = order_from(&node, path, 30, &[refusal]);
        let names = names_when(&mut node, has_error(error));
        let soonest_s = names.iter().filter_map(|name| name["next_attempt_at"].as_u64()).min().unwrap();
        assert!(soonest_s > tidegate_base::clock::unix_s().unsigned_abs() + refusal.2.max(300) - 100, "{names:?}");
        authorities.push((authority, refused));
    }
    node.restart_with("log_level", "info");
    let response = node.admin("POST", "/acme", &json!({"host": "29.test"})).unwrap();
    assert!(response.text().contains("please try again in"), "{}", response.text());
    assert!(authorities.iter().all(|(authority, refused)| authority.lock().unwrap().count(refused) == 1));

    // Only the names that were being ordered meet a limit of the account, and a limit of one name holds no other.
    let of_account = ("/new", 429, 3_600, "too many new orders from this account");
    let authority = order_from(&node, "/directory", 30, &[of_account; 30]);
    names_when(&mut node, has_error(of_account.3));
    assert!(authority.lock().unwrap().count("/new") <= 4);
    order_from(&node, "/directory", 8, &[("/new", 429, 3_600, "too many certificates for this exact set"); 8]);
    names_when(&mut node, |name| name["failures"] == 1 && has_error("exact set")(name));
}
