//! The clients of a configuration, and what a change does to their requests.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{LazyLock, Mutex};
use std::time::{Duration, Instant};

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use tidegate_base::random::{Random, mix};

use crate::chains::choices::Mostly;
use crate::chains::requests::{self, Protocol, Request};
use crate::harness::load::beside;
use crate::harness::process::{Node, START_LIMIT};
use crate::rollouts::random_changes::configuration::{CERTIFICATE, Configuration, SERVER_NAME, Site};
use crate::scenario::client::Client;

/// The duration of one round of requests, unless responses are slow.
const ROUND: Duration = Duration::from_millis(650);
/// A client leaves after this time.
const CLIENT_LIMIT: Duration = Duration::from_secs(3);
/// The guard may take a later response for a fault.
const SLOW: Duration = Duration::from_millis(750);
/// Number of requests of a connection in one round.
const CONNECTION_ROUND_LEN: usize = 4;
/// Number of addresses of customers, and of strangers. Each sends all sorts of requests.
const ADDRESSES: u64 = 16;
/// Number of different requests for a route, and how many of them come from strangers.
const PROBES: usize = 16;
const STRANGER_PROBES: usize = 3;

static EXPECTED_CERTIFICATE: LazyLock<CertificateDer> =
    LazyLock::new(|| CertificateDer::from_pem_slice(CERTIFICATE.as_bytes()).unwrap());

pub struct Traffic {
    /// Each route with one round of its requests.
    rounds: Vec<(Site, Vec<Probe>)>,
    /// Each route with all its refused requests, of which a round may have none.
    refused: Vec<(Site, Vec<Probe>)>,
    /// Whether a quarter of the requests have a query that no cache has seen.
    has_new_queries: bool,
    /// The number of the next such query.
    next_query: AtomicUsize,
}

/// For each route, the numbers of requests by their answer under the first configuration and their present one.
#[derive(Default)]
pub struct Effect(BTreeMap<&'static str, BTreeMap<(Answer, Answer), usize>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Harm {
    /// It fails a tenth of the requests of a route.
    Fails,
    /// It admits a tenth of the requests of a route, which got 401 or 403.
    Opens,
    /// It fails or opens fewer requests, delays some, or changes an error. Its rollout may end in any way.
    Minor,
    Harmless,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Answer {
    /// Complete, and below 400.
    Good,
    /// The same, but later than [`SLOW`].
    Slow,
    Status(u16),
    GrpcError,
    WrongCertificate,
    Cut,
    Hung,
}

#[derive(Clone)]
struct Probe {
    request: Request,
    is_stranger: bool,
    /// The answer before the change.
    usual: Answer,
}

impl Traffic {
    /// Tries requests on `node`, and mixes good ones with some refused ones. Returns `None` if a route refuses all.
    pub fn generate(random: &mut Random, configuration: &Configuration, node: &Node) -> Option<Self> {
        let mut rounds = Vec::new();
        let mut all_refused = Vec::new();
        for site in &configuration.sites {
            let mut client = connect(site, node);
            let mut probes = Vec::from_iter((0..PROBES).map(|at| Probe::generate(random, site, at < STRANGER_PROBES)));
            for probe in &mut probes {
                let answer = probe.send(&mut client, 0, None, START_LIMIT);
                probe.usual = if answer.is_success() { Answer::Good } else { answer };
            }

            let (good, refused): (Vec<_>, Vec<_>) = probes.iter().partition(|probe| probe.usual.is_success());
            if good.is_empty() {
                return None;
            }
            all_refused.push((site.clone(), refused.iter().copied().cloned().collect()));
            let refused_len = site.round_len * random.pick(&[0, 5, 15, 15, 15, 15, 20, 25]) / 100;
            let round = refused.into_iter().cycle().take(refused_len).chain(good.into_iter().cycle());
            let round = round.take(site.round_len).cloned().collect();
            rounds.push((site.clone(), random.shuffled(round).collect()));
        }
        Some(Self {
            rounds,
            refused: all_refused,
            has_new_queries: random.chance(0.6),
            next_query: AtomicUsize::new(0),
        })
    }

    pub fn send_round(&self, node: &Node) -> Effect {
        self.send(node, &|sent| sent < CONNECTION_ROUND_LEN)
    }

    /// Sends each request once that was refused before the change.
    pub fn send_refused(&self, node: &Node) -> Effect {
        let mut effect = Effect::default();
        for (site, probes) in &self.refused {
            let mut client = connect(site, node);
            for probe in probes {
                effect.add(site.name, probe.usual, probe.send(&mut client, 0, None, CLIENT_LIMIT));
            }
        }
        effect
    }

    /// Sends rounds until `watch` returns.
    pub fn send_during<T>(&self, node: &Node, watch: impl FnOnce() -> T) -> (T, Effect) {
        let (effect, result) = beside(|is_over| self.send(node, &|_| !is_over.load(Ordering::Relaxed)), watch);
        (result, effect)
    }

    /// Each connection sends while `continues` holds for the number of its requests. A route has its own connections, so
    /// one that hangs delays no other.
    fn send(&self, node: &Node, continues: &(dyn Fn(usize) -> bool + Sync)) -> Effect {
        let effect = Mutex::new(Effect::default());
        let interval = ROUND / CONNECTION_ROUND_LEN as u32;
        let run_connection = |site: &Site, round: &[Probe], next: &AtomicUsize| {
            let mut client = connect(site, node);
            for _ in (0..usize::MAX).take_while(|sent| continues(*sent)) {
                let begun = Instant::now();
                let number = next.fetch_add(1, Ordering::Relaxed);
                let probe = &round[number % round.len()];
                let is_new = self.has_new_queries && number.is_multiple_of(4);
                let query = is_new.then(|| self.next_query.fetch_add(1, Ordering::Relaxed));
                let answer = probe.send(&mut client, mix(number as u64) % ADDRESSES, query, CLIENT_LIMIT);
                effect.lock().unwrap().add(site.name, probe.usual, answer);
                std::thread::sleep(interval.saturating_sub(begun.elapsed()));
            }
        };

        let numbers = Vec::from_iter(self.rounds.iter().map(|_| AtomicUsize::new(0)));
        std::thread::scope(|scope| {
            for ((site, round), next) in self.rounds.iter().zip(&numbers) {
                let connections = (round.len() / CONNECTION_ROUND_LEN) as u32;
                for at in 0..connections {
                    scope.spawn(move || {
                        std::thread::sleep(interval * at / connections);
                        run_connection(site, round, next);
                    });
                }
            }
        });
        effect.into_inner().unwrap()
    }
}

impl Effect {
    /// Returns the worst harm to any route.
    pub fn harm(&self) -> Harm {
        let of_route = |counts: &BTreeMap<(Answer, Answer), usize>| {
            let count = |is_counted: fn(Answer, Answer) -> bool| -> usize {
                counts.iter().filter(|((old, new), _)| is_counted(*old, *new)).map(|(_, count)| count).sum()
            };
            let all = count(|_, _| true);
            let failed = count(|old, new| old.is_success() && !new.is_success());
            let opened = count(|old, new| matches!(old, Answer::Status(401 | 403)) && new.is_success());
            let disturbed = count(|old, new| new != old && new != Answer::Good);
            match disturbed + opened {
                0 => Harm::Harmless,
                _ if failed * 10 >= all => Harm::Fails,
                _ if opened * 10 >= all => Harm::Opens,
                _ => Harm::Minor,
            }
        };
        self.0.values().map(of_route).min().unwrap()
    }

    /// Whether any request succeeds that got 401 or 403.
    pub fn opens_any(&self) -> bool {
        let mut answers = self.0.values().flat_map(BTreeMap::keys);
        answers.any(|(old, new)| matches!(old, Answer::Status(401 | 403)) && new.is_success())
    }

    /// Whether any request succeeds that got a status from 400 to 499.
    pub fn admits_any(&self) -> bool {
        let mut answers = self.0.values().flat_map(BTreeMap::keys);
        answers.any(|(old, new)| matches!(old, Answer::Status(400..500)) && new.is_success())
    }

    fn add(&mut self, route: &'static str, old: Answer, new: Answer) {
        *self.0.entry(route).or_default().entry((old, new)).or_default() += 1;
    }
}

impl fmt::Display for Effect {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let describe = |((old, new), count): (&(Answer, Answer), &usize)| match old == new {
            true => format!("{count} {new:?}"),
            false => format!("{count} {old:?} -> {new:?}"),
        };
        for (route, counts) in &self.0 {
            write!(out, "[{route}: {}]", Vec::from_iter(counts.iter().map(describe)).join(", "))?;
        }
        Ok(())
    }
}

impl Answer {
    fn is_success(self) -> bool {
        matches!(self, Self::Good | Self::Slow)
    }
}

impl Probe {
    /// A stranger sends nothing that the plugins look for.
    fn generate(random: &mut Random, site: &Site, is_stranger: bool) -> Self {
        let mut request = Request::new(site.protocol);
        let (method, path) = match site.protocol {
            Protocol::GrpcWeb => ("POST", "/shop.Items/Get"),
            _ => (random.mostly("GET", 0.25, &["POST"]), random.mostly("/v1/items/a", 0.25, &["/v1/items/b"])),
        };
        request.method = method;
        request.path = path.to_owned();
        request.add_header("Host", &format!("{}.test", site.name));
        request.add_member("id", "a");
        if !is_stranger {
            for facet in &site.facets {
                facet(random, &mut request);
            }
        }
        requests::body(random, &mut request);
        request.headers.retain(|(name, _)| name != "X-Real-IP");
        Self { request, is_stranger, usual: Answer::Good }
    }

    fn send(&self, client: &mut Client, address: u64, query: Option<usize>, limit: Duration) -> Answer {
        let mut request = self.request.clone();
        let network = if self.is_stranger { "198.51.100" } else { "192.0.2" };
        request.add_header("X-Real-IP", &format!("{network}.{}", address + 1));
        if let Some(query) = query {
            request.add_argument("name", &query.to_string());
        }

        let begun = Instant::now();
        match client.request(request.method, &request.target(), &request.headers, &request.body, limit) {
            Err(error) if error.timed_out => Answer::Hung,
            Err(_) => Answer::Cut,
            Ok(_) if !client.certificate.is_empty() && client.certificate != EXPECTED_CERTIFICATE[..] => {
                Answer::WrongCertificate
            }
            Ok(response) if response.status >= 400 => Answer::Status(response.status),
            Ok(response) => match response.header("grpc-status") {
                None | Some("0") if begun.elapsed() > SLOW => Answer::Slow,
                None | Some("0") => Answer::Good,
                Some("16") => Answer::Status(401),
                Some("7") => Answer::Status(403),
                Some(_) => Answer::GrpcError,
            },
        }
    }
}

fn connect(site: &Site, node: &Node) -> Client {
    let mut client = Client::new(if site.has_tls { node.proxytls } else { node.proxy }, site.has_tls);
    client.set_server_name(Some(SERVER_NAME.to_owned()));
    client
}
