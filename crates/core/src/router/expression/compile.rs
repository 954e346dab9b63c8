//! Compiles expressions into rules of the router, and the conditions that the flavor `expressions` adds to all routes.

use std::net::IpAddr;

use ipnet::IpNet;
use smallvec::SmallVec;
use tidegate_entity::kinds::route::RouteAddress;
use tidegate_entity::syntax::bounded_regex::route::RouteRegex;
use uuid::Uuid;

use crate::router::compiled::CompiledRule;
use crate::router::compiled::MethodSet;
use crate::router::compiled::PathGroup;
use crate::router::compiled::PathPattern;
use crate::router::condition::Condition;
use crate::router::condition::Predicate;
use crate::router::condition::ValueTest;
use crate::router::condition::field::RequestField;
use crate::router::expression::check;
use crate::router::expression::index_keys;
use crate::router::host::HostPattern;
use crate::router::host::NamePattern;
use crate::router::path_regex::PathRegex;
use crate::router::priority::Priority;
use crate::router::rule::RouteRuleError;

/// The match fields of a route with an expression.
#[derive(Clone, Debug)]
pub struct ExpressionRule {
    pub id: Uuid,
    pub expression: String,
    /// The expression with the highest priority is tried first.
    pub priority: u64,
    pub protocols: Vec<String>,
}

/// Compiles an expression for HTTP requests.
pub fn compile(rule: &ExpressionRule) -> Result<CompiledRule, RouteRuleError> {
    let checked = check::check(&rule.expression, false).map_err(|reason| RouteRuleError { id: rule.id, reason })?;
    let condition = all([Some(checked.condition), protocol(&rule.protocols)]);
    let regexes = checked.regexes.len();
    let captures = checked
        .regexes
        .into_iter()
        .map(|regex| PathRegex::Compiled(RouteRegex::Linear(regex)))
        .map(|regex| PathPattern::Regex { regex, literal: Box::default() });
    let prefixes = condition.iter().flat_map(index_keys::paths).map(PathPattern::Prefix);
    let paths: Box<[PathPattern]> = captures.chain(prefixes).collect();
    let hosts = condition.iter().flat_map(index_keys::hosts);
    Ok(CompiledRule {
        methods: MethodSet::parse(&condition.iter().flat_map(index_keys::methods).collect::<Vec<_>>()),
        hosts: hosts.map(|name| HostPattern { name, port: None }).collect(),
        headers: condition.iter().flat_map(index_keys::headers).collect(),
        snis: condition.iter().flat_map(index_keys::server_names).collect(),
        groups: SmallVec::from([PathGroup {
            id: rule.id,
            priority: Priority::Expression(rule.priority),
            paths: (regexes..paths.len()).collect(),
            regex: false,
        }]),
        paths,
        condition: condition.map(Box::new),
        is_expression: true,
        traditional: None,
    })
}

/// Compiles an expression for streams. Also returns the server names of which a matching stream has one, if the
/// expression requires certain names.
pub(crate) fn compile_for_streams(expression: &str) -> Result<(Condition, Vec<NamePattern>), String> {
    let condition = check::check(expression, true)?.condition;
    let names = index_keys::server_names(&condition);
    Ok((condition, names))
}

/// Adds the conditions of the flavor `expressions` to a rule with ordinary match fields: the route's protocols and
/// addresses.
pub fn restrict(
    rule: &mut CompiledRule,
    protocols: &[String],
    sources: &[RouteAddress],
    destinations: &[RouteAddress],
) {
    rule.condition = all([protocol(protocols), address_conditions(sources, destinations)]).map(Box::new);
}

/// Returns the condition that one of the sources and one of the destinations match. `None`: both lists are empty.
pub(crate) fn address_conditions(sources: &[RouteAddress], destinations: &[RouteAddress]) -> Option<Condition> {
    let of = |addresses: &[RouteAddress], ip: RequestField, port: RequestField| {
        let each = addresses.iter().map(|address| address_condition(address, &ip, &port));
        (!addresses.is_empty()).then(|| Condition::Any(each.collect()))
    };
    all([
        of(sources, RequestField::SourceAddress, RequestField::SourcePort),
        of(destinations, RequestField::DestinationAddress, RequestField::DestinationPort),
    ])
}

/// Returns the condition that the request uses one of the route's protocols. As in Kong, an https-only route also
/// matches HTTP requests, which are then redirected. `None`: all requests match.
fn protocol(protocols: &[String]) -> Option<Condition> {
    let has = |names: [&str; 2]| protocols.iter().any(|protocol| names.contains(&protocol.as_str()));
    let only = match (has(["http", "grpc"]), has(["https", "grpcs"])) {
        (true, false) => "http",
        (false, true) if protocols.iter().any(|protocol| protocol == "grpcs") => "https",
        _ => return None,
    };
    Some(predicate(RequestField::Protocol, ValueTest::Equal(only.into())))
}

fn address_condition(address: &RouteAddress, ip: &RequestField, port: &RequestField) -> Condition {
    let ip_test = address.ip.as_deref().map(|text| match (text.parse::<IpAddr>(), text.parse::<IpNet>()) {
        (Ok(address), _) => ValueTest::Address { equal: true, address },
        (_, Ok(network)) => ValueTest::Network { inside: true, network: network.trunc() },
        // The entity was validated, so this does not happen; no address equals the text.
        _ => ValueTest::Equal(text.into()),
    });
    let port_test =
        address.port.map(|port| ValueTest::Number { accepted: &[std::cmp::Ordering::Equal], number: port.into() });
    let parts = [(ip, ip_test), (port, port_test)].into_iter();
    Condition::All(parts.filter_map(|(field, test)| Some(predicate(field.clone(), test?))).collect())
}

fn predicate(field: RequestField, test: ValueTest) -> Condition {
    Condition::Predicate(Predicate { field, any: false, lower: false, test })
}

/// Returns the conjunction of the conditions that are present.
fn all<const N: usize>(conditions: [Option<Condition>; N]) -> Option<Condition> {
    let mut present: Vec<Condition> = conditions.into_iter().flatten().collect();
    if present.len() > 1 { Some(Condition::All(present.into())) } else { present.pop() }
}
