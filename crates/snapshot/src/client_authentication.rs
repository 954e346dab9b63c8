//! The server names whose TLS handshakes ask for a client certificate, and the authorities that `mtls-auth` verifies it
//! against.
//!
//! The handshake precedes routing, so the names are derived from the routes that have the plugin: their `snis`, or else
//! their `hosts`. A route with neither, and a global instance, need all names.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use rustls::DistinguishedName;
use rustls::pki_types::CertificateDer;
use tidegate_auth::mtls_auth::{self, MtlsState};
use tidegate_base::pace;
use tidegate_entity::Entity;
use tidegate_entity::kinds::route::Route;
use uuid::Uuid;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::certificates::CompiledAuthority;
use crate::compile::{CompiledPlugin, CompiledRoute};

/// Maximum number of authorities that a handshake names. The list has to fit into 64 KiB.
const NAMED_MAX: usize = 64;

/// The ids of the authorities that a handshake names, by server name.
type NamedByServer = HashMap<Box<str>, BTreeSet<Uuid>>;

#[derive(Default)]
pub struct ClientAuthentication {
    /// The empty name stands for handshakes without one.
    exact: NamedByServer,
    /// Names with a `*`, which stands for any text.
    patterns: NamedByServer,
    authorities: HashMap<Uuid, Arc<CertificateDer<'static>>>,
}

impl ClientAuthentication {
    pub(super) fn link<'a>(
        plugins: impl Iterator<Item = &'a CompiledPlugin>,
        routes: impl Iterator<Item = &'a CompiledRoute>,
        authorities: impl Iterator<Item = CompiledAuthority>,
    ) -> Self {
        let running = plugins.filter_map(CompiledPlugin::running);
        let mut named_by_scope: HashMap<Option<Uuid>, BTreeSet<Uuid>> = HashMap::new();
        for plugin in running.filter(|plugin| &*plugin.instance.name == mtls_auth::PLUGIN.declaration.name) {
            let state = plugin.instance.plugin.state().and_then(|state| state.downcast::<MtlsState>().ok());
            let named = named_by_scope.entry(plugin.scope.route.or(plugin.scope.service)).or_default();
            named.extend(state.iter().flat_map(|state| &state.named_authorities));
        }
        if named_by_scope.is_empty() {
            return Self::default();
        }
        let mut linked = Self { authorities: authorities.collect(), ..Self::default() };
        linked.patterns.extend(named_by_scope.remove(&None).map(|named| ("*".into(), named)));
        for route in routes {
            pace::yield_point();
            for named in [Some(route.plan.route_id), route.service].iter().filter_map(|id| named_by_scope.get(id)) {
                for name in server_names(&route.plan.entity) {
                    let names = if name.contains('*') { &mut linked.patterns } else { &mut linked.exact };
                    names.entry(name).or_default().extend(named);
                }
            }
        }
        linked
    }

    /// Whether any handshake asks for a certificate.
    pub fn is_used(&self) -> bool {
        !self.exact.is_empty() || !self.patterns.is_empty()
    }

    /// Returns the authorities to name in a handshake for `server_name`; `None` if it asks for no certificate.
    pub fn request(&self, server_name: &str) -> Option<Vec<DistinguishedName>> {
        let name = normalised(server_name);
        let covers = |pattern: &str| {
            pattern.split_once('*').is_some_and(|(start, end)| name.starts_with(start) && name.ends_with(end))
        };
        let by_pattern = self.patterns.iter().filter(|(pattern, _)| covers(pattern)).map(|(_, named)| named);
        let mut matching = by_pattern.chain(self.exact.get(&name)).peekable();
        matching.peek()?;
        let named: BTreeSet<&Uuid> = matching.flatten().collect();
        let subject = |id: &Uuid| {
            let (_, authority) = X509Certificate::from_der(self.authority(*id)?).ok()?;
            Some(DistinguishedName::from(authority.subject().as_raw().to_vec()))
        };
        Some(named.into_iter().filter_map(subject).take(NAMED_MAX).collect())
    }

    pub fn authority(&self, id: Uuid) -> Option<&Arc<CertificateDer<'static>>> {
        self.authorities.get(&id)
    }
}

/// Returns the server names with which clients connect to a route.
fn server_names(route: &Entity) -> Vec<Box<str>> {
    let (snis, hosts) = route.read::<Route>().map(|route| (route.snis, route.hosts)).unwrap_or_default();
    let names = match (snis.unwrap_or_default(), hosts.unwrap_or_default()) {
        (snis, _) if !snis.is_empty() => snis,
        // A client that connects to an IP address sends no server name.
        (_, hosts) if !hosts.is_empty() => [hosts, vec![String::new()]].concat(),
        _ => vec!["*".to_owned()],
    };
    names.iter().map(|name| normalised(name)).collect()
}

/// Returns a host in lower case, without a port or a final dot.
fn normalised(host: &str) -> Box<str> {
    host.split(':').next().unwrap_or_default().trim_end_matches('.').to_ascii_lowercase().into()
}
