//! The precedence of scopes and the execution order, tested with instances that record when they run.

use std::sync::Mutex;

use http::StatusCode;

use super::*;
use crate::http1::response::ResponseHead;
use crate::plugin::chain::ChainRun;
use crate::plugin::directory::{Directory, Principal};
use crate::plugin::testing::{ExchangeFixture, describe, instance, principal};
use crate::plugin::{Exchange, Phases, Plugin, PluginResponse, Step};

/// The phases that ran, in order: `LABEL` for `access`, `LABEL~` for `header_filter`.
type Log = Arc<Mutex<Vec<String>>>;

/// Records in `log` when it runs.
struct Probe {
    label: String,
    log: Log,
    access: fn(&mut Exchange<'_>) -> Step,
}

impl Plugin for Probe {
    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        self.log.lock().unwrap().push(self.label.clone());
        (self.access)(exchange)
    }

    fn header_filter(&self, _: &mut Exchange<'_>, _: &mut ResponseHead) {
        self.log.lock().unwrap().push(format!("{}~", self.label));
    }

    fn phases(&self) -> Phases {
        Phases { header_filter: true, request_body_max: self.label.len(), ..Phases::default() }
    }
}

fn probe(log: &Log, name: &str, priority: i32, label: &str, access: fn(&mut Exchange<'_>) -> Step) -> Arc<Instance> {
    instance(name, priority, Probe { label: label.to_owned(), log: Arc::clone(log), access })
}

fn continue_request(_: &mut Exchange<'_>) -> Step {
    Step::Continue
}

fn respond_403(_: &mut Exchange<'_>) -> Step {
    Step::Respond(PluginResponse::Error { status: StatusCode::FORBIDDEN, message: "no".into(), headers: Vec::new() })
}

const ROUTE: Uuid = Uuid::from_u128(1);
const SERVICE: Uuid = Uuid::from_u128(2);
const OTHER: Uuid = Uuid::from_u128(3);
const ANN: Uuid = Uuid::from_u128(10);
const BOB: Uuid = Uuid::from_u128(11);

fn scope(route: Option<Uuid>, service: Option<Uuid>, consumer: Option<Uuid>) -> Scope {
    Scope { route, service, consumer }
}

/// Creates a directory with the consumers `ann` and `bob`.
fn consumers() -> Arc<Directory> {
    let (ann, bob): (Arc<Principal>, Arc<Principal>) =
        (principal(10, Some("ann"), None), principal(11, Some("bob"), None));
    let named = |consumer: Arc<Principal>| (consumer.username.clone().unwrap(), consumer);
    Arc::new(Directory { consumers_by_username: [ann, bob].map(named).into_iter().collect(), ..Directory::default() })
}

/// Runs `access` and `header_filter` of `chain` for `consumer`. Returns the phases that ran, and the result of
/// `access`.
fn run(chain: &PluginChain, log: &Log, consumer: Option<&str>) -> (Vec<String>, String) {
    let directory = consumers();
    let mut fixture = ExchangeFixture::get("/").with_directory(&directory);
    let mut exchange = fixture.exchange();
    exchange.consumer = consumer.and_then(|name| directory.consumer(name));
    let mut run = ChainRun::default();
    let step = chain.access(&mut exchange, &mut run);
    chain.header_filter(&run, &mut exchange, &mut ResponseHead::default());
    (std::mem::take(&mut *log.lock().unwrap()), describe(&step))
}

/// Tests the eight combinations of scopes, most specific first, each with all less specific ones present.
#[test]
fn the_most_specific_scope_runs() {
    let scopes = [
        ("route service consumer", scope(Some(ROUTE), Some(SERVICE), Some(ANN))),
        ("route consumer", scope(Some(ROUTE), None, Some(ANN))),
        ("service consumer", scope(None, Some(SERVICE), Some(ANN))),
        ("route service", scope(Some(ROUTE), Some(SERVICE), None)),
        ("consumer", scope(None, None, Some(ANN))),
        ("route", scope(Some(ROUTE), None, None)),
        ("service", scope(None, Some(SERVICE), None)),
        ("global", scope(None, None, None)),
    ];
    // For each position `i`, the instances that run for `ann` and for others if only the instances with `scopes[i..]`
    // exist.
    let expected = [
        ("route service consumer", "route service"),
        ("route consumer", "route service"),
        ("service consumer", "route service"),
        ("route service", "route service"),
        ("consumer", "route"),
        ("route", "route"),
        ("service", "service"),
        ("global", "global"),
    ];
    for (from, (ann, others)) in expected.into_iter().enumerate() {
        let log = Log::default();
        let mut present: Vec<_> = scopes[from..]
            .iter()
            .map(|(label, scope)| (*scope, probe(&log, "p", 1, label, continue_request)))
            .collect();
        // Instances that do not apply to the route have no effect.
        for elsewhere in [scope(Some(OTHER), Some(SERVICE), None), scope(Some(ROUTE), Some(OTHER), Some(ANN))] {
            present.push((elsewhere, probe(&log, "p", 1, "elsewhere", continue_request)));
        }
        for reversed in [false, true] {
            let mut present = present.clone();
            if reversed {
                present.reverse();
            }
            let instances = ScopedInstances::new(present);
            let chain = instances.chain(instances.route_scope(Some(ROUTE), Some(SERVICE)));
            assert_eq!(run(&chain, &log, Some("ann")).0, [ann.to_owned(), format!("{ann}~")], "from {from}");
            assert_eq!(run(&chain, &log, Some("bob")).0, [others.to_owned(), format!("{others}~")], "from {from}");
            assert_eq!(run(&chain, &log, None).0, [others.to_owned(), format!("{others}~")], "from {from}");
        }
    }
}

#[test]
fn consumer_scoped_instances_run_for_their_consumer_only() {
    let log = Log::default();
    let instances = ScopedInstances::new([
        (scope(None, None, Some(BOB)), probe(&log, "p", 1, "bob", continue_request)),
        (scope(Some(ROUTE), None, Some(ANN)), probe(&log, "p", 1, "ann", continue_request)),
    ]);
    let here = instances.chain(instances.route_scope(Some(ROUTE), None));
    let there = instances.chain(instances.route_scope(Some(OTHER), Some(SERVICE)));
    assert_eq!(run(&here, &log, Some("ann")).0, ["ann", "ann~"]);
    assert_eq!(run(&here, &log, Some("bob")).0, ["bob", "bob~"]);
    assert!(run(&here, &log, None).0.is_empty());
    assert!(run(&there, &log, Some("ann")).0.is_empty());
    assert_eq!(run(&there, &log, Some("bob")).0, ["bob", "bob~"]);
    assert!(run(&instances.unmatched(), &log, Some("bob")).0.is_empty());
}

#[test]
fn a_chain_has_the_phases_of_all_instances() {
    struct Silent;
    impl Plugin for Silent {}
    let silent = || (scope(None, None, None), instance("silent", 1, Silent));
    assert!(!ScopedInstances::new([silent()]).chain(RouteScope::default()).phases().header_filter);
    let probed = (scope(None, None, Some(ANN)), probe(&Log::default(), "a", 5, "a", continue_request));
    assert!(ScopedInstances::new([silent(), probed]).chain(RouteScope::default()).phases().header_filter);
}

#[test]
fn each_plugin_runs_once_in_order_of_priority_then_name_descending() {
    let log = Log::default();
    let instances = ScopedInstances::new([
        (scope(None, None, None), probe(&log, "a", 5, "a", continue_request)),
        (scope(Some(ROUTE), None, None), probe(&log, "c", 5, "c", continue_request)),
        (scope(None, None, None), probe(&log, "c", 5, "global c", continue_request)),
        (scope(None, Some(SERVICE), None), probe(&log, "z", 1, "z", continue_request)),
        (scope(None, None, None), probe(&log, "b", 1000, "b", continue_request)),
    ]);
    let chain = instances.chain(instances.route_scope(Some(ROUTE), Some(SERVICE)));
    assert_eq!(run(&chain, &log, None).0, ["b", "c", "a", "z", "b~", "c~", "a~", "z~"]);
    assert_eq!(chain.phases().request_body_max, 1);
}

#[test]
fn an_identified_consumer_selects_the_instances_of_later_plugins() {
    fn authenticate(exchange: &mut Exchange<'_>) -> Step {
        exchange.consumer = exchange.directory.consumer("ann");
        Step::Continue
    }
    let log = Log::default();
    let instances = ScopedInstances::new([
        (scope(None, None, None), probe(&log, "before", 9, "before", continue_request)),
        (scope(None, None, Some(ANN)), probe(&log, "before", 9, "before ann", continue_request)),
        (scope(None, None, None), probe(&log, "auth", 5, "auth", authenticate)),
        (scope(None, None, None), probe(&log, "after", 1, "after", continue_request)),
        (scope(None, None, Some(ANN)), probe(&log, "after", 1, "after ann", continue_request)),
    ]);
    let chain = instances.chain(RouteScope::default());
    assert_eq!(run(&chain, &log, None).0, ["before", "auth", "after ann", "before~", "auth~", "after ann~"]);
}

#[test]
fn later_plugins_run_their_later_phases_after_the_exchange_ended() {
    for (last, expected) in
        [(respond_403 as fn(&mut Exchange<'_>) -> Step, "403 no"), (|_| Step::Fail("why".into()), "fail")]
    {
        let log = Log::default();
        let instances = ScopedInstances::new([
            (scope(None, None, None), probe(&log, "a", 3, "a", continue_request)),
            (scope(None, None, None), probe(&log, "b", 2, "b", last)),
            (scope(None, None, None), probe(&log, "c", 1, "c", respond_403)),
        ]);
        let (ran, result) = run(&instances.chain(RouteScope::default()), &log, None);
        assert_eq!(ran, ["a", "b", "a~", "b~", "c~"]);
        assert_eq!(result, expected);
    }
}

#[test]
fn global_instances_filter_the_response_of_unmatched_requests() {
    let log = Log::default();
    let instances = ScopedInstances::new([
        (scope(None, None, None), probe(&log, "a", 1, "a", respond_403)),
        (scope(None, None, None), probe(&log, "b", 2, "b", respond_403)),
        (scope(Some(ROUTE), None, None), probe(&log, "a", 1, "route", respond_403)),
    ]);
    let chain = instances.unmatched();
    let mut fixture = ExchangeFixture::get("/");
    chain.header_filter(&chain.select_without_access(), &mut fixture.exchange(), &mut ResponseHead::default());
    assert_eq!(*log.lock().unwrap(), ["b~", "a~"]);
}

#[test]
fn routes_without_scoped_instances_share_a_scope() {
    let log = Log::default();
    let instances =
        ScopedInstances::new([(scope(None, Some(SERVICE), None), probe(&log, "a", 1, "a", continue_request))]);
    assert_eq!(instances.route_scope(Some(ROUTE), Some(SERVICE)), instances.route_scope(Some(OTHER), Some(SERVICE)));
    assert_eq!(instances.route_scope(Some(ROUTE), Some(OTHER)), RouteScope::default());
    assert!(instances.chain(RouteScope::default()).is_empty());
}

#[test]
fn chains_with_the_same_instances_are_recognised() {
    let log = Log::default();
    let global = probe(&log, "a", 1, "a", continue_request);
    let ann = probe(&log, "a", 1, "ann", continue_request);
    let make = |instances: &[(Scope, &Arc<Instance>)]| {
        ScopedInstances::new(instances.iter().map(|(scope, instance)| (*scope, Arc::clone(instance))))
            .chain(RouteScope::default())
    };
    let (everybody, for_ann, for_bob) =
        (scope(None, None, None), scope(None, None, Some(ANN)), scope(None, None, Some(BOB)));
    let both = make(&[(everybody, &global), (for_ann, &ann)]);
    assert!(both.has_same_instances(&make(&[(for_ann, &ann), (everybody, &global)])));
    assert!(!both.has_same_instances(&make(&[(everybody, &global)])));
    assert!(!both.has_same_instances(&make(&[(everybody, &global), (for_bob, &ann)])));
    assert!(!both.has_same_instances(&make(&[(everybody, &ann), (for_ann, &ann)])));
}
