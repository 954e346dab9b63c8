//! The app `shop` with one Machine in each of three regions, and the DNS records that Fly.io documents for it.
//!
//! A Machine answers with JSON that describes the request. With the request header `x-REGION`, the Machine of that
//! region answers with its value as `fly-replay` instead, or as the JSON form if it begins with a brace.

use std::io::{BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use hickory_resolver::proto::rr::RData;
use hickory_resolver::proto::rr::rdata::{A, TXT};
use serde_json::{Map, Value, json};
use socket2::SockRef;

use crate::harness::backend::read_head;
use crate::harness::name_server::NameServer;
use crate::harness::process::Node;

pub struct FlyApp {
    pub names: NameServer,
    pub port: u16,
    /// Those of fra, iad and syd, with the ids `m-fra` and so on.
    pub machines: [Arc<Machine>; 3],
}

pub struct Machine {
    pub region: &'static str,
    pub ip: Ipv4Addr,
    listener: TcpListener,
    is_silent: AtomicBool,
    /// Number of the connections that have carried a request.
    pub connections: AtomicUsize,
    /// The bodies of the requests that the Machine has handled.
    pub bodies: Mutex<Vec<Vec<u8>>>,
}

impl FlyApp {
    pub fn start() -> Self {
        // Addresses that no other test process uses, so that one port is free on all.
        let ([_, high, middle, low], mut port) = (std::process::id().to_be_bytes(), 0);
        let machines = [(1, "fra"), (2, "iad"), (3, "syd")].map(|(number, region)| {
            let ip = Ipv4Addr::new(127, number << 6 | high, middle, low);
            let listener = TcpListener::bind((ip, port)).unwrap();
            port = listener.local_addr().unwrap().port();
            let (is_silent, connections, bodies) = Default::default();
            let machine = Arc::new(Machine { region, ip, listener, is_silent, connections, bodies });
            let accepting = Arc::clone(&machine);
            thread::spawn(move || accepting.accept());
            machine
        });
        let app = Self { names: NameServer::start(), port, machines };
        app.publish(&["fra", "iad", "syd"]);
        app
    }

    /// Sets the records for the Machines that run.
    pub fn publish(&self, regions: &[&str]) {
        let running = || self.machines.iter().filter(|machine| regions.contains(&machine.region));
        // In pieces, as a long text is sent.
        let text = |text: String| vec![RData::TXT(TXT::from_bytes(text.as_bytes().chunks(7).collect()))];
        let machines: Vec<_> = running().map(|machine| format!("m-{0} {0}", machine.region)).collect();
        self.names.set("vms.shop.internal", text(machines.join(",")));
        self.names.set("regions.shop.internal", text(regions.join(",")));
        for Machine { region, ip, .. } in self.machines.iter().map(|machine| &**machine) {
            let records = Vec::from_iter(regions.contains(region).then_some(RData::A(A(*ip))));
            self.names.set(&format!("{region}.shop.internal"), records.clone());
            self.names.set(&format!("m-{region}.vm.shop.internal"), records);
        }
        self.names.set("shop.internal", running().map(|machine| RData::A(A(machine.ip))).collect());
    }

    /// Returns a node in fra that uses the app's name server. It is not started.
    pub fn node(&self) -> Node {
        Node::new([("dns_resolver", &*self.names.address.to_string()), ("region", "fra"), ("database", "embedded")])
    }

    /// Adds a service with these tags, and a route at `/{name}`.
    pub fn add_service(&self, node: &Node, name: &str, host: &str, tags: &[&str]) {
        node.admin_ok("POST", "/services", &json!({"name": name, "host": host, "port": self.port, "tags": tags}));
        node.admin_ok(
            "POST",
            &format!("/services/{name}/routes"),
            &json!({"name": name, "paths": [format!("/{name}")]}),
        );
    }

    pub fn address(&self, machine: usize) -> SocketAddr {
        (self.machines[machine].ip, self.port).into()
    }
}

impl Machine {
    /// A silent Machine answers no request, and no attempt to connect once its short queue is full.
    pub fn set_silent(&self, is_silent: bool) {
        self.is_silent.store(is_silent, SeqCst);
        SockRef::from(&self.listener).listen(if is_silent { 0 } else { 128 }).unwrap();
    }

    fn wait_while_silent(&self) {
        while self.is_silent.load(SeqCst) {
            thread::sleep(Duration::from_millis(20));
        }
    }

    fn accept(self: Arc<Self>) {
        for stream in self.listener.incoming().flatten() {
            self.wait_while_silent();
            let machine = Arc::clone(&self);
            thread::spawn(move || machine.serve(BufReader::new(stream)));
        }
    }

    fn serve(&self, mut connection: BufReader<TcpStream>) -> Option<()> {
        let mut is_first = true;
        loop {
            let head = read_head(&mut connection)?;
            self.connections.fetch_add(std::mem::take(&mut is_first).into(), SeqCst);
            self.wait_while_silent();
            let mut body = vec![0; head.length as usize];
            connection.read_exact(&mut body).ok()?;
            let mut shown = Map::from_iter([("region".to_owned(), self.region.into())]);
            for (name, value) in head.text.lines().filter_map(|line| line.split_once(": ")) {
                let earlier = shown.get(name).and_then(Value::as_str).map(|earlier| format!("{earlier}, "));
                shown.insert(name.to_ascii_lowercase(), (earlier.unwrap_or_default() + value).into());
            }
            let replay = shown.get(&format!("x-{}", self.region)).filter(|_| !shown.contains_key("fly-replay-failed"));
            let (fields, answer) = match replay.and_then(Value::as_str) {
                Some(json) if json.starts_with('{') => {
                    ("content-type: application/vnd.fly.replay+json".into(), json.into())
                }
                Some(header) => (format!("fly-replay: {header}\r\nfly-replay-cache: /*"), String::new()),
                None => {
                    self.bodies.lock().unwrap().push(body);
                    ("content-type: application/json".to_owned(), Value::Object(shown).to_string())
                }
            };
            let response = format!("HTTP/1.1 200 OK\r\n{fields}\r\ncontent-length: {}\r\n\r\n{answer}", answer.len());
            connection.get_mut().write_all(response.as_bytes()).ok()?;
        }
    }
}
