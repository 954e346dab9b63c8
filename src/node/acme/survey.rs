//! Finds the names that need certificates in the configuration, with their certificates and records.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use rustls::sign::CertifiedKey;
use tidegate_core::listen::tls::by_name::CertificatesByName;
use tidegate_core::listen::tls::certified_key;
use tidegate_entity::kinds::route::Route;
use tidegate_entity::kinds::sni::Sni;
use tidegate_entity::{Entity, Kind};
use tidegate_plugins::security::issuance::AcmeInstance;
use tidegate_plugins::security::issuance::config::AcmeConfig;
use tidegate_plugins::security::issuance::records::{
    NameRecord, OrderFailure, account_keys, name_key, pause_key, recorded_name,
};
use tidegate_plugins::security::issuance::schedule::WantedName;
use tidegate_snapshot::acme::{ManagedCertificate, NameReport, NameState};
use uuid::Uuid;

use crate::node::acme::map;
use crate::node::acme::store::{AcmeStore, CERTIFICATE_PREFIX, PemPair, is_managed};

/// Time for which a failed order is reported that will not be repeated.
const REPORTED_S: i64 = 86_400;

/// Identifies what a survey was made from.
#[derive(Clone, Default)]
pub(super) struct SurveyInput {
    pub instance: Option<Arc<AcmeInstance>>,
    digests: [u128; 4],
    map_version: u64,
}

#[derive(Default)]
pub(super) struct Survey {
    pub input: SurveyInput,
    /// In alphabetical order.
    pub wanted: Vec<WantedName>,
    pub has_account: bool,
    /// Until when no name may call the authority.
    pub paused_until_s: i64,
    pub certificates: BTreeMap<String, ManagedCertificate>,
    /// The certificates in the map that the proxy serves, each with its stored text.
    loaded: HashMap<String, (String, Arc<CertifiedKey>)>,
    /// The server names of the operator's certificates.
    own_names: CertificatesByName,
    pub report: Arc<[NameReport]>,
}

impl SurveyInput {
    pub(super) fn current(store: &AcmeStore) -> Self {
        let instance = map::instance(&store.live);
        if instance.is_none() && store.map.as_ref().is_none_or(|map| map.is_empty()) {
            return Self::default();
        }
        let kinds = [Kind::ACME_STORAGE, Kind::CERTIFICATES, Kind::SNIS, Kind::ROUTES];
        let digests = store.ledger.read(|catalog| kinds.map(|kind| catalog.digest(kind)));
        Self { instance, digests, map_version: store.map.as_ref().map_or(0, |map| *map.version.borrow() + 1) }
    }
}

impl PartialEq for SurveyInput {
    fn eq(&self, other: &Self) -> bool {
        let parts = |input: &Self| (input.instance.as_ref().map(Arc::as_ptr), input.digests, input.map_version);
        parts(self) == parts(other)
    }
}

impl Survey {
    /// Reads the configuration, which takes long if it is large.
    pub(super) fn new(store: &AcmeStore, input: SurveyInput, previous: &Self, now_s: i64) -> Self {
        let mut survey = Self { input, ..Self::default() };
        if survey.input == SurveyInput::default() {
            return survey;
        }
        // The records are read first, so a certificate is never older than the record that reports its order.
        let values = store.values();
        let all = |kind| store.ledger.read(|catalog| catalog.all(kind).cloned().collect::<Vec<_>>());
        survey.read_entities(&all(Kind::SNIS), &all(Kind::CERTIFICATES));
        if store.map.is_some() {
            survey.read_map(&values, previous);
        }
        if let Some(instance) = survey.input.instance.clone() {
            let config = &instance.config;
            let routes = if config.has_patterns() { all(Kind::ROUTES) } else { Vec::new() };
            survey.has_account = account_keys(config).any(|key| values.contains_key(&key));
            let pause = values.get(&pause_key(config)).and_then(|text| serde_json::from_str::<OrderFailure>(text).ok());
            survey.paused_until_s = pause.as_ref().map_or(0, |it| it.holds_all_until_s(config, survey.has_account));
            let pause = pause.filter(|_| survey.paused_until_s > now_s).map(|pause| pause.reason);
            survey.list_names(config, &configured_names(config, &routes), &values, pause.as_deref(), now_s);
        }
        survey
    }

    /// Whether a certificate of the operator serves the name.
    pub(super) fn has_own_certificate(&self, name: &str) -> bool {
        !self.certificates.contains_key(name) && self.own_names.find(name).is_some()
    }

    /// Returns the certificates that are not entities, by name.
    pub(super) fn served(&self) -> HashMap<String, Arc<CertifiedKey>> {
        self.loaded.iter().map(|(name, (_, certified))| (name.clone(), Arc::clone(certified))).collect()
    }

    fn read_entities(&mut self, snis: &[Arc<Entity>], certificates: &[Arc<Entity>]) {
        let read =
            |entity: &Arc<Entity>| Some((entity.id(), ManagedCertificate::read(&entity.read::<PemPair>().ok()?.cert)?));
        let managed: HashMap<Uuid, _> =
            certificates.iter().filter(|entity| is_managed(entity)).filter_map(read).collect();
        let mut own_names = Vec::new();
        for sni in snis.iter().filter_map(|sni| sni.read::<Sni>().ok()) {
            match managed.get(&sni.certificate.id) {
                Some(certificate) => drop(self.certificates.insert(sni.name.to_ascii_lowercase(), certificate.clone())),
                None => own_names.push((sni.name.into_boxed_str(), None)),
            }
        }
        self.own_names = own_names.into_iter().collect();
    }

    fn read_map(&mut self, values: &BTreeMap<String, String>, previous: &Self) {
        for (key, text) in values {
            let name = key.strip_prefix(CERTIFICATE_PREFIX).filter(|name| !self.has_own_certificate(name));
            let Some((name, pair)) = name.and_then(|name| Some((name, serde_json::from_str::<PemPair>(text).ok()?)))
            else {
                continue;
            };
            // Loading an RSA key takes milliseconds.
            let kept =
                previous.loaded.get(name).filter(|(kept, _)| kept == text).map(|(_, certified)| Arc::clone(certified));
            let certified =
                kept.or_else(|| certified_key(pair.cert.as_bytes(), pair.key.as_bytes()).ok().map(Arc::new));
            if let Some((certified, certificate)) = certified.zip(ManagedCertificate::read(&pair.cert)) {
                self.loaded.insert(name.to_owned(), (text.clone(), certified));
                self.certificates.insert(name.to_owned(), certificate);
            }
        }
    }

    /// A name that is allowed but not configured is ordered on request, and renewed until its certificate has expired.
    /// `pause` is the reason why all names wait.
    fn list_names(
        &mut self,
        config: &AcmeConfig,
        configured: &BTreeSet<String>,
        values: &BTreeMap<String, String>,
        pause: Option<&str>,
        now_s: i64,
    ) {
        let recorded = values.keys().filter_map(|key| recorded_name(key));
        let known: BTreeSet<&str> =
            configured.iter().chain(self.certificates.keys()).map(String::as_str).chain(recorded).collect();
        let mut report = Vec::new();
        for name in known {
            let certificate = self.certificates.get(name).cloned();
            let record = NameRecord::read(values.get(&name_key(name)).map(String::as_str), config);
            let is_valid = certificate.as_ref().is_some_and(|certificate| certificate.not_after_s > now_s);
            let is_needed = configured.contains(name) || is_valid || record.is_requested || record.claim.is_some();
            let has_just_failed = record.failure.as_ref().is_some_and(|failure| failure.at > now_s - REPORTED_S);
            let is_wanted = is_needed && config.allows(name) && !self.has_own_certificate(name);
            let state = match (is_wanted, &record) {
                (false, _) if is_needed && self.has_own_certificate(name) => NameState::OwnCertificate,
                (false, _) if certificate.is_some() => NameState::NotRenewed,
                (false, _) if has_just_failed && config.allows(name) => NameState::Failing,
                (false, _) => continue,
                (true, _) if config.obstacle.is_some() => NameState::Failing,
                (true, NameRecord { claim: Some(_), .. }) => NameState::Ordering,
                (true, NameRecord { failure: Some(_), .. }) => NameState::Failing,
                (true, _) if is_valid => NameState::Valid,
                (true, _) => NameState::Waiting,
            };
            let validity = certificate.as_ref().map(|certificate| (certificate.not_before_s, certificate.not_after_s));
            let wanted = WantedName { name: name.to_owned(), validity, record };
            let NameRecord { claim, issuer, failure, .. } = &wanted.record;
            let failure = failure.as_ref().filter(|_| matches!(state, NameState::Failing | NameState::Ordering));
            let obstacle = config.obstacle.filter(|_| is_wanted);
            let order_at_s = wanted.order_at_s(config);
            let pause = pause.filter(|_| is_wanted && order_at_s < self.paused_until_s);
            report.push(NameReport {
                name: name.to_owned(),
                state,
                certificate,
                next_attempt_s: (is_wanted && obstacle.is_none())
                    .then(|| order_at_s.max(self.paused_until_s).max(now_s)),
                failures: failure.map_or(0, |failure| failure.count),
                last_error: obstacle.or(failure.map(|failure| failure.reason.as_str())).or(pause).map(str::to_owned),
                node: claim.as_ref().map(|claim| &claim.node).or(issuer.as_ref().map(|issuer| &issuer.node)).cloned(),
            });
            self.wanted.extend(is_wanted.then_some(wanted));
        }
        self.report = report.into();
    }
}

/// Returns the names in `domains`, and the allowed hosts and server names of routes. The names in handshakes do not
/// count, because any client can invent them.
fn configured_names(config: &AcmeConfig, routes: &[Arc<Entity>]) -> BTreeSet<String> {
    let routes = routes.iter().filter_map(|route| route.read::<Route>().ok());
    let routes = routes.filter(|route| !route.protocols.iter().any(|protocol| protocol == "tls_passthrough"));
    let hosts = routes.flat_map(|route| [route.hosts, route.snis]).flatten().flatten();
    let names = hosts.map(|host| host.split(':').next().unwrap_or_default().trim_end_matches('.').to_ascii_lowercase());
    names.filter(|name| config.allows(name)).chain(config.listed_names().map(str::to_owned)).collect()
}
