use std::path::{Path, PathBuf};
use std::rc::Rc;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, CrlDistributionPoint,
    CrlIssuingDistributionPoint, DnType, DnValue, ExtendedKeyUsagePurpose, GeneralSubtree, IsCa, KeyIdMethod, KeyPair,
    NameConstraints, RevokedCertParams, SanType, date_time_ymd,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde_json::{Value, json};
use tidegate_core::plugin::exchange::client_certificate::ClientCertificate;
use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::tools::outbound::{HttpReply, OutboundError};
use tidegate_core::plugin::tools::tasks::{BackgroundTask, Tasks, TasksEnded};

use super::*;
use crate::testing::tools::{FakeTools, ToolCall, ToolScript, build_with, config_with_defaults, reply};
use crate::testing::{ExchangeFixture, describe, directory_of, principal};

type TestAuthority = CertifiedIssuer<'static, KeyPair>;
type Download = Result<HttpReply, OutboundError>;

const FAILED: &str = "401 TLS certificate failed verification";
const LIST_URL: &str = "http://crl.test/a.crl";

fn params(common_name: &str, alternative_names: &[&str]) -> CertificateParams {
    let mut params = CertificateParams::new(Vec::from_iter(alternative_names.iter().map(ToString::to_string))).unwrap();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.serial_number = Some(7.into());
    params
}

fn authority_params(name: &str) -> CertificateParams {
    let mut params = params(name, &[]);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
}

fn root(name: &str) -> TestAuthority {
    CertifiedIssuer::self_signed(authority_params(name), KeyPair::generate().unwrap()).unwrap()
}

fn issue(params: &CertificateParams, issuer: &TestAuthority) -> CertificateDer<'static> {
    params.signed_by(&KeyPair::generate().unwrap(), issuer).unwrap().der().clone()
}

fn with_list(mut params: CertificateParams) -> CertificateParams {
    params.crl_distribution_points = vec![CrlDistributionPoint { uris: vec![LIST_URL.to_owned()] }];
    params
}

/// Returns a list that was issued in the first of `years`, and is valid until the second.
fn list(issuer: &TestAuthority, serial: u64, years: (i32, i32), url: &str) -> Download {
    let this_update = date_time_ymd(years.0, 1, 1);
    let (serial_number, uris) = (serial.into(), vec![url.to_owned()]);
    let params = CertificateRevocationListParams {
        this_update,
        next_update: date_time_ymd(years.1, 1, 1),
        crl_number: 1.into(),
        issuing_distribution_point: Some(CrlIssuingDistributionPoint {
            distribution_point: CrlDistributionPoint { uris },
            scope: None,
        }),
        revoked_certs: vec![RevokedCertParams {
            serial_number,
            revocation_time: this_update,
            reason_code: None,
            invalidity_date: None,
        }],
        key_identifier_method: KeyIdMethod::Sha256,
    };
    Ok(HttpReply { body: params.signed_by(issuer).unwrap().der().to_vec().into(), ..reply(200, "") })
}

fn id(number: u128) -> Uuid {
    Uuid::from_u128(number)
}

/// Returns a request with forged headers. The authorities have the ids 1, 2 and so on.
fn request(chain: &[CertificateDer<'static>], authorities: &[&TestAuthority]) -> ExchangeFixture {
    let names = [(1, "ann", None), (2, "bob", Some("b.test")), (3, "cy", None), (4, "guest", None)];
    let consumers = names.map(|(id, name, custom_id)| principal(id, Some(name), custom_id));
    let credential = |consumer, name: &str, authority: Option<u128>| {
        let authority = authority.map(|number| json!({"id": id(number)}));
        let doc = json!({"consumer": {"id": id(consumer)}, "subject_name": name, "ca_certificate": authority});
        (Kind::MTLS_AUTH_CREDENTIALS, doc)
    };
    let credentials =
        [credential(1, "device", None), credential(3, "device", Some(2)), credential(3, "c.test", Some(1))];
    let directory = Arc::new(directory_of(&consumers.each_ref(), &credentials));
    let fixture = ExchangeFixture::get("/").with_directory(&directory);
    let forged = ["x-client-cert-dn", "x-client-cert-san", "x-consumer-username"];
    let mut fixture = forged.iter().fold(fixture, |fixture, name| fixture.with_header(name, "forged"));
    fixture.details.client_certificate = ClientCertificate::new(chain).map(Rc::new);
    let ders = authorities.iter().map(|authority| Arc::new(authority.der().clone()));
    fixture.details.ca_certificates = (1..).map(id).zip(ders).collect();
    fixture
}

fn instance(mut config: Value, downloads: Vec<Download>) -> (Box<dyn Plugin>, Arc<FakeTools>) {
    config.as_object_mut().unwrap().entry("ca_certificates").or_insert(json!([id(1), id(2)]));
    let tools = FakeTools::new(ToolScript { http: downloads.into(), ..ToolScript::default() });
    (build_with("mtls-auth", config, &tools, None), tools)
}

/// Returns the name of the consumer, or the response. `later_s` is added to the time.
async fn outcome(plugin: &dyn Plugin, fixture: &mut ExchangeFixture, later_s: u64) -> String {
    let mut exchange = fixture.exchange();
    (exchange.now_s, exchange.now_ms) = (exchange.now_s + later_s, exchange.now_ms + later_s * 1000);
    let step = match plugin.access(&mut exchange) {
        Step::Wait(wait) => wait.await(&mut exchange),
        step => step,
    };
    match step {
        Step::Continue => fixture.header("x-consumer-username").unwrap_or_default(),
        step => describe(&step),
    }
}

async fn check(config: Value, chain: &[CertificateDer<'static>], authorities: &[&TestAuthority], expected: &str) {
    let mut fixture = request(chain, authorities);
    assert_eq!(outcome(&*instance(config.clone(), Vec::new()).0, &mut fixture, 0).await, expected, "{config}");
    assert_eq!((fixture.header("x-client-cert-dn"), fixture.header("x-client-cert-san")), (None, None));
}

#[tokio::test]
async fn credentials_precede_the_names_of_consumers() {
    let (first, second) = (root("first"), root("second"));
    for (config, common_name, alternative_names, issuer, expected) in [
        (json!({}), "device", &[][..], &first, "ann"),
        (json!({}), "device", &[], &second, "cy"),
        (json!({}), "device", &["b.test"], &first, "bob"),
        (json!({}), "device", &["x.test"], &first, "401 Unauthorized"),
        (json!({}), "ann", &["x.test"], &first, "401 Unauthorized"),
        (json!({}), "device", &["c.test"], &first, "cy"),
        (json!({}), "x", &["c.test"], &second, "401 Unauthorized"),
        (json!({}), "ann", &["x.test", "b.test"], &first, "bob"),
        (json!({"consumer_by": ["username"]}), "ann", &["b.test"], &first, "401 Unauthorized"),
        (json!({"consumer_by": []}), "ann", &[], &first, "401 Unauthorized"),
        (json!({}), "00000000-0000-0000-0000-000000000001", &[], &first, "401 Unauthorized"),
        (json!({"default_consumer": "cy", "anonymous": "guest"}), "x", &[], &first, "cy"),
        (json!({"anonymous": "guest"}), "x", &[], &first, "guest"),
        (json!({"default_consumer": "nobody"}), "x", &[], &first, "fail"),
    ] {
        check(config, &[issue(&params(common_name, alternative_names), issuer)], &[&first, &second], expected).await;
    }
}

#[tokio::test]
async fn only_valid_chains_to_a_listed_root_pass() {
    let (trusted, namesake) = (root("root"), root("root"));
    let middle =
        CertifiedIssuer::signed_by(authority_params("middle"), KeyPair::generate().unwrap(), &trusted).unwrap();
    let no_authority = CertifiedIssuer::signed_by(params("bob", &[]), KeyPair::generate().unwrap(), &trusted).unwrap();
    let (ann, mut expired, mut for_servers) = (params("ann", &[]), params("ann", &[]), params("ann", &[]));
    expired.not_after = date_time_ymd(2020, 1, 1);
    for_servers.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    for chain in [
        vec![issue(&ann, &namesake), namesake.der().clone()],
        vec![issue(&expired, &trusted)],
        vec![issue(&for_servers, &trusted)],
        vec![issue(&ann, &middle)],
        vec![issue(&ann, &no_authority), no_authority.der().clone()],
        vec![CertificateDer::from(vec![0x30, 0])],
    ] {
        check(json!({"default_consumer": "cy"}), &chain, &[&trusted], FAILED).await;
        check(json!({"anonymous": "guest"}), &chain, &[&trusted], "guest").await;
    }
    let chain = [issue(&ann, &middle), middle.der().clone()];
    check(json!({}), &chain, &[&trusted], "ann").await;
    check(json!({}), &chain[..1], &[&trusted, &middle], "ann").await;
    check(json!({}), &chain, &[&middle], FAILED).await;
    check(json!({"allow_partial_chain": true}), &chain[..1], &[&middle], "ann").await;
    check(json!({}), &chain, &[], FAILED).await;
    check(json!({}), &[], &[&trusted], "401 No required TLS certificate was sent").await;
}

#[tokio::test]
async fn a_connection_keeps_its_result_only_for_the_same_authorities_and_until_the_expiry() {
    let (first, second, mut ann) = (root("first"), root("second"), params("ann", &[]));
    ann.not_after = date_time_ymd(2026, 1, 1);
    let mut fixture = request(&[issue(&ann, &first)], &[&first, &second]);
    let [of_first, of_second] = [1, 2].map(|number| instance(json!({"ca_certificates": [id(number)]}), Vec::new()).0);
    assert_eq!(outcome(&*of_first, &mut fixture, 0).await, "ann");
    assert_eq!(outcome(&*of_second, &mut fixture, 0).await, FAILED);
    assert_eq!(outcome(&*of_first, &mut fixture, 0).await, "ann");
    assert_eq!(outcome(&*of_first, &mut fixture, 60 * 86_400).await, FAILED);
    fixture.details.ca_certificates[0].1 = Arc::new(second.der().clone());
    assert_eq!(outcome(&*of_first, &mut fixture, 0).await, FAILED);
}

#[tokio::test]
async fn without_a_lookup_the_service_and_acl_get_the_subject() {
    let (trusted, mut subject) = (root("root"), params("ann", &["a.test", "10.0.0.1", "b,c.test"]));
    subject.distinguished_name.push(DnType::OrganizationName, "Shop");
    for (source, group) in [("CN", "ann"), ("DN", "O=Shop,CN=ann")] {
        let mut fixture = request(&[issue(&subject, &trusted)], &[&trusted]);
        let (plugin, _) = instance(json!({"skip_consumer_lookup": true, "authenticated_group_by": source}), Vec::new());
        assert_eq!(outcome(&*plugin, &mut fixture, 0).await, "");
        assert_eq!(fixture.header_values("x-client-cert-dn"), ["O=Shop,CN=ann"]);
        assert_eq!(fixture.header_values("x-client-cert-san"), ["a.test,10.0.0.1"]);
        assert_eq!(fixture.exchange().extensions.find::<AuthenticatedGroups>().unwrap().0.header(), group);
    }
}

#[tokio::test]
async fn the_mode_decides_about_certificates_whose_status_is_unknown() {
    let (trusted, namesake, now) = (root("root"), root("root"), (2025, 2030));
    let chain = [issue(&with_list(params("ann", &[])), &trusted)];
    for (download, lenient, strict) in [
        (list(&trusted, 8, now, LIST_URL), "ann", "ann"),
        (list(&trusted, 7, now, LIST_URL), FAILED, FAILED),
        (list(&trusted, 7, (2020, 2021), LIST_URL), FAILED, FAILED),
        (list(&trusted, 8, (2020, 2021), LIST_URL), "ann", FAILED),
        (list(&trusted, 8, now, "http://crl.test/b.crl"), "ann", FAILED),
        (list(&trusted, 7, now, "http://crl.test/b.crl"), FAILED, FAILED),
        (list(&namesake, 7, now, LIST_URL), "ann", FAILED),
        (list(&trusted, 8, now, LIST_URL).map(|it| HttpReply { body: it.body.slice(..99), ..it }), FAILED, FAILED),
        (Ok(reply(200, "-----BEGIN X509 CRL-----\nMIIB")), FAILED, FAILED),
        (Err(OutboundError::ReplyTooLarge { remote: String::new(), body_max: 1 }), FAILED, FAILED),
        (Ok(reply(404, "")), "ann", FAILED),
        (Ok(reply(200, "<html>")), "ann", FAILED),
        (Err(OutboundError::Busy), "ann", FAILED),
    ] {
        for (mode, expected) in [("SKIP", "ann"), ("IGNORE_CA_ERROR", lenient), ("STRICT", strict)] {
            let (plugin, tools) = instance(json!({"revocation_check_mode": mode}), vec![download.clone()]);
            assert_eq!(outcome(&*plugin, &mut request(&chain, &[&trusted]), 0).await, expected, "{mode}");
            assert_eq!(tools.calls().len(), usize::from(mode != "SKIP"));
        }
    }
    check(json!({"revocation_check_mode": "STRICT"}), &[issue(&params("ann", &[]), &trusted)], &[&trusted], FAILED)
        .await;
}

#[tokio::test]
async fn redirects_to_a_list_are_followed_within_bounds() {
    let trusted = root("root");
    let chain = [issue(&with_list(params("ann", &[])), &trusted)];
    let steps = [
        (301, "https://cdn.test/a/b/c.crl", "https cdn.test:443/a/b/c.crl"),
        (302, "../d.crl?at=1:2", "https cdn.test:443/a/d.crl?at=1:2"),
        (303, "?b", "https cdn.test:443/a/d.crl?b"),
        (307, "//other.test:8443/e", "https other.test:8443/e"),
        (308, "/f#g", "https other.test:8443/f"),
    ];
    for (redirects, expected, calls) in [
        (steps.to_vec(), FAILED, 6),
        (vec![(302, "/a.crl", "http crl.test:80/a.crl"); 11], "ann", 11),
        (vec![(302, "ftp://crl.test/a.crl", "")], "ann", 1),
        (vec![(302, "file:a.crl", "")], "ann", 1),
    ] {
        let redirect = |(status, location, _): &(u16, &str, &str)| {
            let mut redirect = reply(*status, "");
            redirect.headers.insert("location", location.parse().unwrap());
            Ok(redirect)
        };
        let replies = redirects.iter().map(redirect).chain([list(&trusted, 7, (2025, 2030), LIST_URL)]);
        let (plugin, tools) = instance(json!({}), replies.collect());
        assert_eq!(outcome(&*plugin, &mut request(&chain, &[&trusted]), 0).await, expected);
        assert_eq!(tools.calls().len(), calls);
        for (call, (_, _, address)) in tools.calls().iter().skip(1).zip(redirects) {
            let ToolCall::Http(call) = call else { panic!("the call is not one of HTTP") };
            let scheme = if call.remote.is_encrypted() { "https" } else { "http" };
            assert_eq!(format!("{scheme} {}{}", call.remote, call.target), address);
        }
    }
}

#[tokio::test]
async fn a_current_list_outlasts_a_damaged_one() {
    let (trusted, damaged) = (root("root"), Ok(reply(200, "-----BEGIN X509 CRL-----\nMIIB")));
    let chain = [issue(&with_list(params("ann", &[])), &trusted)];
    for (end, expected) in [(2030, "ann"), (2021, FAILED)] {
        let (plugin, tools) = instance(json!({}), vec![list(&trusted, 8, (2020, end), LIST_URL), damaged.clone()]);
        let mut fixture = request(&chain, &[&trusted]);
        assert_eq!(outcome(&*plugin, &mut fixture, 0).await, "ann");
        assert_eq!((&*outcome(&*plugin, &mut fixture, 120).await, tools.calls().len()), (expected, 2));
    }
}

#[tokio::test]
async fn a_host_name_outside_of_the_issuers_constraints_is_no_identity_in_any_place() {
    let mut partner = authority_params("partner");
    let permitted_subtrees = vec![GeneralSubtree::DnsName("partner.test".to_owned())];
    partner.name_constraints = Some(NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
    let partner = CertifiedIssuer::self_signed(partner, KeyPair::generate().unwrap()).unwrap();
    let mut subject = params("b.test", &["a.partner.test"]);
    let disguised = [SanType::URI, SanType::Rfc822Name].map(|kind| kind("b.test".try_into().unwrap()));
    subject.subject_alt_names.extend(disguised);
    let chain = [issue(&subject, &partner)];
    check(json!({}), &chain, &[&partner], "401 Unauthorized").await;
    let mut fixture = request(&chain, &[&partner]);
    assert_eq!(outcome(&*instance(json!({"skip_consumer_lookup": true}), Vec::new()).0, &mut fixture, 0).await, "");
    assert_eq!(fixture.header_values("x-client-cert-san"), ["a.partner.test"]);
    assert_eq!(fixture.exchange().extensions.find::<AuthenticatedGroups>().unwrap().0.names().count(), 0);
}

#[tokio::test]
async fn a_renewed_authority_with_the_same_key_passes_beside_its_stricter_predecessor() {
    let (key, mut strict) = (KeyPair::generate().unwrap().serialize_pem(), authority_params("root"));
    strict.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    let [strict, renewed] = [strict, authority_params("root")]
        .map(|params| CertifiedIssuer::self_signed(params, KeyPair::from_pem(&key).unwrap()).unwrap());
    let middle = CertifiedIssuer::signed_by(authority_params("middle"), KeyPair::generate().unwrap(), &strict).unwrap();
    let chain = [issue(&params("ann", &[]), &middle), middle.der().clone()];
    check(json!({}), &chain, &[&strict], FAILED).await;
    check(json!({}), &chain, &[&strict, &renewed], "ann").await;
}

#[tokio::test]
async fn a_common_name_of_any_string_type_finds_its_consumer() {
    let trusted = root("root");
    for value in [
        DnValue::BmpString("ann".try_into().unwrap()),
        DnValue::TeletexString("ann".try_into().unwrap()),
        DnValue::UniversalString("ann".try_into().unwrap()),
    ] {
        let mut subject = params("", &[]);
        subject.distinguished_name.push(DnType::CommonName, value);
        check(json!({}), &[issue(&subject, &trusted)], &[&trusted], "ann").await;
    }
}

#[tokio::test]
async fn a_listed_certificate_is_its_own_authority_and_no_other_of_its_name_is() {
    let (listed, namesake) = (root("device"), root("device"));
    check(json!({}), &[listed.der().clone()], &[&namesake, &listed], "cy").await;
    check(json!({}), &[namesake.der().clone()], &[&listed], FAILED).await;
}

#[tokio::test]
async fn the_search_for_a_path_is_bounded() {
    let namesakes = [(); 30].map(|()| root("root"));
    let mut chain = vec![issue(&params("ann", &[]), &namesakes[0])];
    chain.extend(namesakes.iter().map(|authority| authority.der().clone()));
    let mut fixture = request(&chain, &[&root("root")]);
    assert_eq!(outcome(&*instance(json!({}), Vec::new()).0, &mut fixture, 0).await, FAILED);
    assert!(fixture.details.client_certificate.unwrap().verdict.get().unwrap_err().contains("too many ways"));
}

#[tokio::test]
async fn a_current_list_is_renewed_in_the_background() {
    let trusted = root("root");
    let lists = vec![list(&trusted, 8, (2024, 2030), LIST_URL), list(&trusted, 7, (2025, 2030), LIST_URL)];
    let (plugin, tools) = instance(json!({}), lists);
    let mut fixture = request(&[issue(&with_list(params("ann", &[])), &trusted)], &[&trusted]);
    assert_eq!(outcome(&*plugin, &mut fixture, 0).await, "ann");
    assert_eq!((&*outcome(&*plugin, &mut fixture, 60).await, tools.calls().len()), ("ann", 1));
    tools.stop().await;
    assert_eq!((&*outcome(&*plugin, &mut fixture, 60).await, tools.calls().len()), (FAILED, 2));
}

/// The tasks of a node with a prefix.
struct TasksWithPrefix(Arc<FakeTools>, PathBuf);

impl Tasks for TasksWithPrefix {
    fn spawn(&self, name: &'static str, task: BackgroundTask) -> Result<(), TasksEnded> {
        self.0.spawn(name, task)
    }

    fn directory(&self) -> Option<&Path> {
        Some(&self.1)
    }
}

/// Starts a node with a prefix, sends it one request, and stops it.
async fn outcome_after_start(prefix: &Path, mode: &str, download: Download, fixture: &mut ExchangeFixture) -> String {
    let fake = FakeTools::new(ToolScript { http: [download].into(), ..ToolScript::default() });
    let tools = Tools { tasks: Arc::new(TasksWithPrefix(Arc::clone(&fake), prefix.to_owned())), ..fake.tools() };
    let config = config_with_defaults("mtls-auth", json!({"ca_certificates": [id(1)], "revocation_check_mode": mode}));
    let outcome = outcome(&*crate::testing::build_with("mtls-auth", config.into(), &tools).unwrap(), fixture, 0).await;
    fake.stop().await;
    outcome
}

#[tokio::test]
async fn a_revocation_outlasts_restarts_until_a_newer_list_ends_it() {
    let (trusted, prefix, away) = (root("root"), tempfile::tempdir().unwrap(), Err(OutboundError::Busy));
    let mut fixture = request(&[issue(&with_list(params("ann", &[])), &trusted)], &[&trusted]);
    for (step, (download, expected)) in [
        (list(&trusted, 7, (2022, 2023), LIST_URL), FAILED),
        (away.clone(), FAILED),
        (list(&trusted, 8, (2021, 2030), LIST_URL), FAILED),
        (away.clone(), FAILED),
        (list(&trusted, 8, (2023, 2030), LIST_URL), "ann"),
        (list(&trusted, 7, (2024, 2030), "http://crl.test/b.crl"), FAILED),
        (away.clone(), FAILED),
        (list(&trusted, 8, (2025, 2030), LIST_URL), "ann"),
        (away.clone(), "ann"),
        (list(&trusted, 8, (2029, 2030), LIST_URL), "ann"),
        (list(&trusted, 7, (2025, 2030), LIST_URL), FAILED),
    ]
    .into_iter()
    .enumerate()
    {
        assert_eq!(
            outcome_after_start(prefix.path(), "IGNORE_CA_ERROR", download, &mut fixture).await,
            expected,
            "{step}"
        );
    }
    // A file that another key has signed proves nothing, and the folder is bounded.
    let folder = prefix.path().join("revocation-lists");
    let file = std::fs::read_dir(&folder).unwrap().next().unwrap().unwrap().path();
    std::fs::write(&file, list(&root("root"), 8, (2025, 2030), LIST_URL).unwrap().body).unwrap();
    assert_eq!(outcome_after_start(prefix.path(), "STRICT", away, &mut fixture).await, FAILED);
    std::fs::File::create(folder.join("other.crl")).unwrap().set_len(256 << 20).unwrap();
    outcome_after_start(prefix.path(), "STRICT", list(&trusted, 8, (2025, 2030), LIST_URL), &mut fixture).await;
    assert_eq!(Vec::from_iter(std::fs::read_dir(&folder).unwrap().map(|entry| entry.unwrap().path())), [file]);
}

#[tokio::test]
async fn stored_lists_of_the_first_format_are_read() {
    check_sample("revocation-lists-1.json").await;
}

#[tokio::test]
async fn stored_delta_lists_and_older_lists_are_read() {
    check_sample("revocation-lists-2.json").await;
}

async fn check_sample(name: &str) {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/releases").join(name);
    let sample: Value = serde_json::from_slice(&std::fs::read(sample).unwrap()).unwrap();
    let prefix = tempfile::tempdir().unwrap();
    let folder = prefix.path().join("revocation-lists");
    std::fs::create_dir(&folder).unwrap();
    for (name, text) in sample["files"].as_object().unwrap() {
        std::fs::write(folder.join(name), text.as_str().unwrap()).unwrap();
    }
    let der = |name: &str| CertificateDer::from_pem_slice(sample["certificates"][name].as_str().unwrap().as_bytes());
    for (owner, expected) in [("listed", FAILED), ("in_delta", FAILED), ("valid", "ann")] {
        let mut fixture = request(&[der(owner).unwrap()], &[]);
        fixture.details.ca_certificates = vec![(id(1), Arc::new(der("authority").unwrap()))];
        let outcome = outcome_after_start(prefix.path(), "STRICT", Err(OutboundError::Busy), &mut fixture).await;
        assert_eq!(outcome, expected, "{owner}");
    }
}

#[tokio::test]
async fn a_timeout_of_zero_does_not_turn_the_lists_off() {
    let (trusted, config) = (root("root"), json!({"http_timeout": 0}));
    let (plugin, tools) = instance(config, vec![list(&trusted, 7, (2025, 2030), LIST_URL)]);
    let chain = [issue(&with_list(params("ann", &[])), &trusted)];
    assert_eq!(outcome(&*plugin, &mut request(&chain, &[&trusted]), 0).await, FAILED);
    assert!(matches!(&tools.calls()[..], [ToolCall::Http(call)] if call.timeout.as_secs() == 30));
}

#[tokio::test]
async fn a_revocation_reaches_open_connections_and_is_not_taken_back() {
    let trusted = root("root");
    let middle = with_list(authority_params("middle"));
    let middle = CertifiedIssuer::signed_by(middle, KeyPair::generate().unwrap(), &trusted).unwrap();
    let (old, new) = (list(&trusted, 8, (2024, 2030), LIST_URL), list(&trusted, 7, (2025, 2030), LIST_URL));
    let (plugin, tools) = instance(json!({}), vec![old.clone(), new, old, Err(OutboundError::Busy)]);
    let mut fixture = request(&[issue(&params("ann", &[]), &middle), middle.der().clone()], &[&trusted]);
    for (later_s, expected, downloads) in
        [(0, "ann", 1), (59, "ann", 1), (120, FAILED, 2), (240, FAILED, 3), (360, FAILED, 4)]
    {
        assert_eq!(outcome(&*plugin, &mut fixture, later_s).await, expected);
        assert_eq!(tools.calls().len(), downloads);
    }
}

#[tokio::test]
async fn a_list_that_is_dated_ahead_is_not_current_and_blocks_no_other() {
    let trusted = root("root");
    let ahead = list(&trusted, 8, (2026, 2030), LIST_URL);
    let current = list(&trusted, 8, (2024, 2030), LIST_URL);
    let revoking = list(&trusted, 7, (2025, 2030), LIST_URL);
    let downloads = vec![ahead.clone(), current, ahead.clone(), revoking, ahead];
    let (plugin, tools) = instance(json!({"revocation_check_mode": "STRICT"}), downloads);
    let mut fixture = request(&[issue(&with_list(params("ann", &[])), &trusted)], &[&trusted]);
    let state = plugin.state().unwrap();
    let lists = &state.downcast_ref::<MtlsState>().unwrap().lists;

    for (later_s, expected) in [(0, FAILED), (120, "ann"), (240, "ann"), (360, FAILED), (480, FAILED)] {
        outcome(&*plugin, &mut fixture, later_s).await;
        // A running download has a third reference.
        while Arc::strong_count(lists) > 2 {
            tokio::task::yield_now().await;
        }
        assert_eq!(outcome(&*plugin, &mut fixture, later_s).await, expected, "after {later_s} s");
    }
    assert_eq!(tools.calls().len(), 5);
}
