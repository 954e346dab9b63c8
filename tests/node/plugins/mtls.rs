//! `mtls-auth` with curl and OpenSSL as clients, and with certificates and revocation lists that OpenSSL has made.

use std::io::{BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use rcgen::{CertificateParams, DnType, DnValue, KeyPair};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde_json::{Value, json};
use tempfile::TempDir;
use tidegate_core::plugin::exchange::client_certificate::ClientCertificate;

use crate::harness::backend::{Backend, read_head};
use crate::harness::process::{Node, START_LIMIT};
use crate::harness::{curl, tools};
use crate::scenario::client::Response;

const MISSING: &str = "No required TLS certificate was sent";
const FAILED: &str = "TLS certificate failed verification";

/// Creates the authorities `ca` and `other`, and the certificates `ann` (with the CRL `$1`), `old` (without extensions,
/// so of version 1 with OpenSSL 3.0) and `stranger`.
const CREATE: &str = r#"
new="-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
for name in ca other; do openssl req -x509 $new -subj /CN=Clients -keyout $name.key -out $name.pem; done
printf 'subjectAltName=email:ann@example.test\ncrlDistributionPoints=URI:%s\n' "$1" > ann.ext
issue() {
    openssl req $new -subj "/O=Shop/CN=$1" -keyout $1.key | openssl x509 -req -CA $2.pem -CAkey $2.key $3 -out $1.pem
}
issue ann ca '-extfile ann.ext'; issue old ca; issue stranger other
printf '[ca]\ndefault_ca=own\n[own]\ndatabase=index\ncertificate=ca.pem\nprivate_key=ca.key\ndefault_md=sha256\n' > ca.cnf
touch index
openssl ca -config ca.cnf -gencrl -crldays 1 -out list.pem
"#;
const REVOKE: &str =
    "openssl ca -config ca.cnf -revoke ann.pem; openssl ca -config ca.cnf -gencrl -crldays 1 -out list.pem";

/// Defines `issue NAME ISSUER SUBJECT EXTENSIONS`. The issuer of a root is its own name, and spaces separate extensions.
const ISSUE: &str = r#"
issue() {
    printf '%s\n' $4 > $1.ext
    if [ $1 = $2 ]; then signer="-key $1.key"; else signer="-CA $2.pem -CAkey $2.key"; fi
    openssl req -newkey ${KEY:-ec -pkeyopt ec_paramgen_curve:P-256} -nodes -subj "$3" -keyout $1.key -out $1.csr
    openssl x509 -req -in $1.csr $signer -extfile $1.ext -out $1.pem
}
ca=basicConstraints=critical,CA:true
"#;
/// The extensions of a root and of the authorities below it, the subject and the extensions of the client, and whether
/// OpenSSL accepts that chain.
/// If the list of authorities is empty, the client's certificate is self-signed and trusted itself.
type Chain = (&'static [&'static str], &'static str, &'static str, bool);

const CHAINS: &[Chain] = &[
    (&["$ca keyUsage=keyCertSign"], "/CN=a", "keyUsage=digitalSignature", true),
    (&["$ca"], "/CN=a", "keyUsage=keyAgreement", true),
    (&["$ca"], "/CN=a", "keyUsage=keyEncipherment", false),
    (&["$ca"], "/CN=a", "nsCertType=server", false),
    (&["$ca keyUsage=cRLSign"], "/CN=a", "basicConstraints=CA:false", false),
    (&["$ca keyUsage=cRLSign"], "/CN=a", "", false),
    (&["$ca", "$ca keyUsage=digitalSignature"], "/CN=a", "basicConstraints=CA:false", false),
    (&["$ca extendedKeyUsage=serverAuth"], "/CN=a", "extendedKeyUsage=clientAuth", false),
    (&["$ca 1.2.3.4=critical,ASN1:NULL"], "/CN=a", "basicConstraints=CA:false", false),
    (&["$ca,pathlen:0"], "/CN=a", "basicConstraints=CA:false", true),
    (&["$ca,pathlen:0", "$ca"], "/CN=a", "basicConstraints=CA:false", false),
    (&["$ca,pathlen:1", "$ca"], "/CN=a", "basicConstraints=CA:false", true),
    (&["$ca,pathlen:1", "$ca", "$ca"], "/CN=a", "basicConstraints=CA:false", false),
    (&["$ca", PARTNER], "/CN=a.Partner.test", "basicConstraints=CA:false", true),
    (&["$ca", PARTNER], "/CN=Ann Smith", "basicConstraints=CA:false", true),
    (&["$ca", PARTNER], "/CN=billing.corp.test", "subjectAltName=DNS:a.partner.test", true),
    (&["$ca", PARTNER], "/CN=billing.corp.test", "basicConstraints=CA:false", false),
    (&["$ca", PARTNER], "/CN=billing.corp.test/CN=a", "subjectAltName=email:a@partner.test", false),
    (&[PARTNER, "$ca"], "/CN=nopartner.test", "basicConstraints=CA:false", false),
    (&["$ca nameConstraints=excluded;DNS:.corp.test"], "/CN=a.corp.test", "basicConstraints=CA:false", false),
    (&["$ca nameConstraints=permitted;email:a.test"], "/emailAddress=a@b.test", "basicConstraints=CA:false", false),
    (&["$ca", COMPANY], "/O=corp/CN=a", "subjectAltName=email:a@corp.test,URI:spiffe://a.corp.test/b", true),
    (&["$ca", COMPANY], "/O=Other/CN=a", "subjectAltName=email:a@corp.test", false),
    (&["$ca", "$ca policyConstraints=critical,requireExplicitPolicy:0"], "/CN=a", CRITICAL_POLICY, true),
    (&[], "/CN=a", "$ca", true),
];
const RARE_CHAINS: &[Chain] = &[
    (&["$ca", COMPANY], "/O=Corp/CN=a", "", true),
    (&["$ca", COMPANY], "/CN=a/O=Corp", "", false),
    (&["$ca", COMPANY], "/O=Corp/emailAddress=a@other.test", "", false),
    (&["$ca", COMPANY], "/O=Corp", "subjectAltName=email:a@CORP.test", true),
    (&["$ca", COMPANY], "/O=Corp", "subjectAltName=email:a@b.corp.test", false),
    (&["$ca", COMPANY], "/O=Corp", "subjectAltName=email:corp.test", false),
    (&["$ca", COMPANY], "/O=Corp", "subjectAltName=otherName:1.3.6.1.5.5.7.8.9;UTF8:a@other.test", false),
    (&["$ca", COMPANY], "/O=Corp", "subjectAltName=otherName:1.3.6.1.4.1.311.20.2.3;UTF8:a@other.test", true),
    (&["$ca", COMPANY], "/O=Corp", "subjectAltName=URI:https://a.corp.test:8443/b", true),
    (&["$ca", COMPANY], "/O=Corp", "subjectAltName=URI:https://corp.test/", false),
    (&["$ca", COMPANY], "/O=Corp", "subjectAltName=URI:https://other.test/a.corp.test", false),
    (&["$ca", COMPANY], "/O=Corp", "subjectAltName=URI:urn:a.corp.test", false),
    (&["$ca", COMPANY], "/O=Corp", "subjectAltName=dirName:n [n] O=Corp CN=a", true),
    (&["$ca", COMPANY], "/O=Corp", "subjectAltName=dirName:n [n] O=Other", false),
    (&[COMPANY, "$ca"], "/O=Corp/CN=a", "", false),
    (&["$ca nameConstraints=excluded;dirName:d [d] O=Corp"], "/O=Other/CN=a", "", true),
    (&["$ca nameConstraints=excluded;dirName:d [d] O=Corp"], "/O= CORP /CN=a", "", false),
    (&["$ca nameConstraints=excluded;email:a@corp.test"], "/CN=a", "subjectAltName=email:b@corp.test", true),
    (&["$ca nameConstraints=excluded;email:a@corp.test"], "/CN=a", "subjectAltName=email:a@corp.test", false),
    (&["$ca nameConstraints=excluded;URI:corp.test"], "/CN=a", "subjectAltName=URI:spiffe://b.test/c", true),
    (&["$ca nameConstraints=excluded;URI:corp.test"], "/CN=a", "subjectAltName=URI:spiffe://corp.test/c", false),
    (&["$ca nameConstraints=permitted;IP:10.0.0.0/255.0.0.0"], "/CN=a", "subjectAltName=IP:10.1.2.3", true),
    (&["$ca nameConstraints=permitted;IP:10.0.0.0/255.0.0.0"], "/CN=a", "subjectAltName=IP:11.1.2.3", false),
    (&["$ca nameConstraints=permitted;IP:10.0.0.0/255.0.0.0"], "/CN=a", "subjectAltName=IP:a00::1", false),
    (&["$ca nameConstraints=permitted;RID:1.2.3"], "/CN=a", "subjectAltName=RID:1.2.3", false),
    (&["$ca nameConstraints=critical,DER:3004a0023000"], "/CN=a", "", false),
    (&["$ca", PARTNER], "/CN=a.partner.test", "", true),
    (&["$ca", PARTNER], "/CN=a.corp.test", "", false),
    (&["$ca", PARTNER], "/CN=a", "subjectAltName=DNS:a.partner.test,DNS:a.corp.test", false),
    (&[PARTNER, "$ca subjectAltName=DNS:corp.test"], "/CN=a", "", false),
    (&["$ca", "$ca policyConstraints=critical,requireExplicitPolicy:0"], "/CN=a", "", true),
    (&["$ca", "$ca inhibitAnyPolicy=critical,0 policyMappings=critical,1.2.3:1.2.4"], "/CN=a", "", true),
    (&["$ca certificatePolicies=critical,1.2.3", "$ca certificatePolicies=critical,1.2.3"], "/CN=a", "", true),
    (&["$ca", "$ca 1.2.3.4=critical,ASN1:NULL"], "/CN=a", "", false),
    (&["$ca", "$ca extendedKeyUsage=serverAuth"], "/CN=a", "", false),
    (&["$ca", "basicConstraints=CA:false"], "/CN=a", "", false),
    (&["$ca", "keyUsage=keyCertSign"], "/CN=a", "", false),
    (&["$ca", ""], "/CN=a", "", false),
    (&["$ca", "$ca,pathlen:0", "$ca"], "/CN=a", "", false),
    (&["$ca", "$ca", "$ca", "$ca", "$ca", "$ca", "$ca", "$ca"], "/CN=a", "", true),
    (&["$ca"], "/CN=a", "1.2.3.4=critical,ASN1:NULL", false),
    (&["$ca"], "/CN=a", "issuerAltName=critical,DNS:a.test", false),
    (&["$ca"], "/CN=a", "nsCertType=critical,client", true),
    (&["$ca"], "/CN=a", "extendedKeyUsage=anyExtendedKeyUsage", false),
    (&["$ca,pathlen:0"], "/CN=a", "$ca", true),
    (&[], "/CN=a", "$ca keyUsage=keyCertSign", false),
];
const CRITICAL_POLICY: &str = "certificatePolicies=critical,1.2.3.4";
const COMPANY: &str =
    "$ca nameConstraints=critical,permitted;email:corp.test,permitted;URI:.corp.test,permitted;dirName:d [d] O=Corp";
const PARTNER: &str = "$ca nameConstraints=critical,permitted;DNS:partner.test";

struct TlsClients<'a> {
    node: &'a Node,
    folder: &'a Path,
}

impl TlsClients<'_> {
    /// Sends a request for a server name with curl. `owner`: the name of the client's certificate, or empty.
    fn curl(&self, name: &str, owner: &str, arguments: &[&str]) -> Response {
        let port = self.node.proxytls.port();
        let file = |extension: &str| self.folder.join(format!("{owner}.{extension}")).display().to_string();
        let (resolve, cert, key) = (format!("{name}:{port}:127.0.0.1"), file("pem"), file("key"));
        let mut all = [&["--resolve", &resolve][..], arguments].concat();
        if !owner.is_empty() {
            all.extend(["--cert", &cert, "--key", &key]);
        }
        curl::fetch(&format!("https://{name}:{port}/"), &all)
    }

    /// Sends a request with `openssl s_client`, and returns all that it prints.
    fn openssl(&self, name: &str, arguments: &str) -> String {
        let mut command = Command::new("openssl");
        command.args(["s_client", "-ign_eof", "-servername", name, "-connect", &self.node.proxytls.to_string()]);
        command.args(arguments.split_whitespace()).current_dir(self.folder);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        write!(child.stdin.take().unwrap(), "GET / HTTP/1.1\r\nHost: {name}\r\nConnection: close\r\n\r\n").unwrap();
        String::from_utf8_lossy(&child.wait_with_output().unwrap().stdout).into_owned()
    }
}

fn shell(folder: &Path, script: &str, argument: &str) {
    let output = Command::new("sh").args(["-ec", script, "sh", argument]).current_dir(folder).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[track_caller]
fn assert_refused(response: &Response, status: u16, message: &str) {
    assert_eq!((response.status, &response.json().unwrap()["message"]), (status, &json!(message)));
}

#[test]
fn clients_are_identified_by_their_certificates() {
    tools::require(&["openssl"]);
    let (temporary, service) = (tempfile::tempdir().unwrap(), Backend::responding_ok());
    let (folder, list) = (temporary.path(), temporary.path().join("list.pem"));
    let hold = Arc::new(Mutex::new(()));
    let held = Arc::clone(&hold);
    let lists = Backend::with_handler(move |stream| {
        read_head(&mut BufReader::new(stream.try_clone().unwrap()));
        drop(held.lock());
        let Ok(list) = std::fs::read_to_string(&list) else { return };
        let _ = write!(&stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{list}", list.len());
    });
    shell(folder, CREATE, &format!("{}/list.crl", lists.url()));
    let mut node = Node::started([("database", "embedded")]);
    let (clients, post) =
        (TlsClients { node: &node, folder }, |path: &str, body: Value| node.admin_ok("POST", path, &body));
    let authority = post("/ca_certificates", json!({"cert": std::fs::read_to_string(folder.join("ca.pem")).unwrap()}));
    post("/services", json!({"name": "s", "url": service.url()}));
    for (name, field, value) in
        [("closed", "hosts", "closed.test"), ("open", "hosts", "open.test"), ("any", "snis", "*.any.test")]
    {
        post("/services/s/routes", json!({"name": name, field: [value]}));
    }
    post("/consumers", json!({"username": "Ann"}));
    post("/consumers", json!({"username": "old"}));
    post(
        "/consumers/Ann/mtls-auth",
        json!({"subject_name": "ann@example.test", "ca_certificate": {"id": authority["id"]}}),
    );
    clients.openssl("closed.test", "-sess_out earlier");
    assert!(clients.openssl("closed.test", "-sess_in earlier").contains("Reused"));

    let config = json!({"ca_certificates": [authority["id"]], "send_ca_dn": true, "cert_cache_ttl": 0});
    let created =
        node.admin("POST", "/routes/closed/plugins", &json!({"name": "mtls-auth", "config": config})).unwrap();
    assert!(created.header("warning").unwrap().contains("not by OCSP"));
    let config = json!({"ca_certificates": [authority["id"]], "skip_consumer_lookup": true});
    post("/routes/any/plugins", json!({"name": "mtls-auth", "config": config}));
    post("/routes/any/plugins", json!({"name": "acl", "config": {"allow": ["ann"]}}));
    let is_asked = |name: &str| clients.openssl(name, "").contains("Requested Signature Algorithms");
    let is_live = || is_asked("a.any.test") && clients.curl("a.any.test", "old", &[]).status == 403;
    let deadline = Instant::now() + START_LIMIT;
    while !is_live() {
        assert!(Instant::now() < deadline, "{}", node.log());
    }

    assert_eq!(["closed.test", "open.test", "other.test"].map(is_asked), [true, false, false]);
    assert!(clients.openssl("closed.test", "").contains("Acceptable client certificate CA names\nCN"));
    let forged =
        ["-H", "X-Consumer-Username: forged", "-H", "X_Client_Cert_Dn: forged", "-H", "X-Client-Cert-San: forged"];
    for (name, owner, options, expected) in [
        ("closed.test", "ann", "--http2", "x-consumer-username: ann"),
        ("closed.test", "ann", "--http1.1 --tls-max 1.2", "x-credential-identifier: ann@example.test"),
        ("closed.test", "old", "--http2", "x-consumer-username: old"),
        ("closed.test", "old", "--tls-max 1.2", "x-consumer-username: old"),
        ("a.any.test", "ann", "--http2", "x-client-cert-dn: cn=ann,o=shop"),
    ] {
        let response = clients.curl(name, owner, &Vec::from_iter(options.split(' ').chain(forged)));
        let head = service.last_head().to_lowercase();
        assert!(response.status == 200 && head.contains(expected) && !head.contains("forged"), "{owner}: {head}");
    }

    for subject in ["ann", "ann@example.test"] {
        let block = post("/blocks", json!({ "subject": subject }));
        assert_refused(&clients.curl("a.any.test", "ann", &[]), 403, "This client is blocked");
        assert_eq!(clients.curl("closed.test", "old", &[]).status, 200);
        node.admin_ok("DELETE", &format!("/blocks/{}", block["id"].as_str().unwrap()), &Value::Null);
    }

    let served = service.request_count();
    assert_refused(&clients.curl("closed.test", "", &[]), 401, MISSING);
    assert_refused(&clients.curl("closed.test", "stranger", &[]), 401, FAILED);
    assert_refused(&curl::fetch(&format!("http://{}/", node.proxy), &["-H", "Host: closed.test"]), 401, MISSING);
    assert_refused(&clients.curl("open.test", "ann", &["--http2", "-H", "Host: closed.test"]), 421, MISSING);
    assert_refused(&clients.curl("open.test", "ann", &["--http1.1", "-H", "Host: closed.test"]), 401, MISSING);
    assert!(clients.openssl("closed.test", "-sess_in earlier").contains(MISSING));
    assert_eq!(service.request_count(), served);
    assert!(clients.openssl("closed.test", "-cert ann.pem -key ann.key -sess_out proved").contains("200 OK"));
    assert!(!folder.join("proved").exists(), "a session with a certificate can be resumed");

    let silence = hold.lock().unwrap();
    assert_eq!(clients.curl("closed.test", "ann", &[]).status, 200);
    assert!(!node.log().contains("cannot use the CRL"), "the request has waited for the end of the download");
    shell(folder, REVOKE, "");
    drop(silence);
    let status = |node: &Node| TlsClients { node, folder }.curl("closed.test", "ann", &[]).status;
    node.wait_for("the revocation has no effect", START_LIMIT, |node| status(node) == 401);
    std::fs::remove_file(folder.join("list.pem")).unwrap();
    node.restart_with("log_level", "info");
    assert_refused(&TlsClients { node: &node, folder }.curl("closed.test", "ann", &[]), 401, FAILED);
}

#[test]
fn chains_get_the_verdicts_of_openssl() {
    let service = Backend::responding_ok();
    let (node, temporary) = compare_verdicts(CHAINS, &service);
    let folder = temporary.path();

    // The node can also present such a certificate.
    let number = CHAINS.iter().position(|(_, _, extensions, _)| *extensions == CRITICAL_POLICY).unwrap();
    let [cert, key] =
        ["pem", "key"].map(|end| std::fs::read_to_string(folder.join(format!("{number}.{end}"))).unwrap());
    node.admin_ok("POST", "/certificates", &json!({"cert": cert, "key": key, "snis": ["own.test"]}));
    let clients = TlsClients { node: &node, folder };
    assert!(clients.openssl("own.test", "").contains(&format!("{number}-1")));
    assert_eq!(clients.curl("own.test", &number.to_string(), &["--tls-max", "1.2"]).status, 200);
}

#[test]
#[ignore = "suite endurance: makes more than a hundred certificates"]
fn rare_chains_get_the_verdicts_of_openssl() {
    compare_verdicts(RARE_CHAINS, &Backend::responding_ok());
}

/// Returns the node, and the folder with the files `NUMBER.pem` and `NUMBER.key` of each chain.
fn compare_verdicts(chains: &[Chain], service: &Backend) -> (Node, TempDir) {
    tools::require(&["openssl"]);
    let temporary = tempfile::tempdir().unwrap();
    let (folder, node) = (temporary.path(), Node::started([("database", "embedded")]));
    let mut roots = Vec::new();
    for (number, (authorities, subject, extensions, _)) in chains.iter().enumerate() {
        let (mut script, mut issuer, mut sent) = (ISSUE.to_owned(), format!("{number}-0"), String::new());
        for (depth, extensions) in authorities.iter().enumerate() {
            let name = format!("{number}-{depth}");
            script += &format!("issue {name} {issuer} /CN={name} \"{extensions}\"\n");
            sent = if depth == 0 { sent } else { format!("{name}.pem {sent}") };
            issuer = name;
        }
        script += &match authorities {
            [] => format!("issue own own '{subject}' \"{extensions}\"; cp own.pem {issuer}.pem\n"),
            _ => format!("issue own {issuer} '{subject}' \"{extensions}\"\n"),
        };
        shell(folder, &format!("{script}cat own.pem {sent} > {number}.pem; mv own.key {number}.key"), "");
        roots.push(store_authority(&node, &folder.join(format!("{number}-0.pem"))));
    }
    let config = json!({"ca_certificates": roots, "skip_consumer_lookup": true});
    protect(&node, service, &config);
    for (number, case @ (.., is_valid)) in chains.iter().enumerate() {
        let arguments =
            format!("verify -purpose sslclient -CAfile {number}-0.pem -untrusted {number}.pem {number}.pem");
        let verified = Command::new("openssl").args(arguments.split(' ')).current_dir(folder).output().unwrap();
        let version = ["--tls-max", if number % 2 == 0 { "1.3" } else { "1.2" }];
        let status = TlsClients { node: &node, folder }.curl("a.test", &number.to_string(), &version).status;
        assert_eq!((verified.status.success(), status), (*is_valid, if *is_valid { 200 } else { 401 }), "{case:?}");
    }
    (node, temporary)
}

#[test]
fn names_are_printed_as_by_openssl() {
    tools::require(&["openssl"]);
    let (temporary, mut params) = (tempfile::tempdir().unwrap(), CertificateParams::default());
    let values = [
        DnValue::Utf8String("#Ä, +\"\\<>;=/\n\x7f ".to_owned()),
        DnValue::BmpString(" Jürgen €".try_into().unwrap()),
        DnValue::UniversalString("😀".try_into().unwrap()),
        DnValue::TeletexString("#".try_into().unwrap()),
        DnValue::PrintableString(" ".try_into().unwrap()),
        DnValue::Ia5String("a@b.test".try_into().unwrap()),
    ];
    let arcs: [(&[u64], Vec<u64>); 7] = [
        (&[2, 5, 4], (1..=101).collect()),
        (&[0, 9, 2342, 19_200_300, 100, 1], (1..=57).collect()),
        (&[1, 2, 840, 113_549, 1, 9], vec![1, 2, 7, 8, 20]),
        (&[1, 3, 6, 1, 4, 1, 311, 60, 2, 1], (1..=4).collect()),
        (&[1, 3, 6, 1, 5, 5, 7, 9], (1..=6).collect()),
        (&[1, 2, 643, 100], vec![1, 3, 5]),
        (&[1, 2, 643, 3, 131, 1], vec![1]),
    ];
    let types = arcs.iter().flat_map(|(arc, numbers)| numbers.iter().map(|number| [*arc, &[*number]].concat()));
    for (oid, value) in types.zip(values.iter().cycle()) {
        params.distinguished_name.push(DnType::CustomDnType(oid), value.clone());
    }
    let all_types = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
    std::fs::write(temporary.path().join("types.pem"), all_types.pem()).unwrap();
    let script = "printf '[req]\\nstring_mask=default\\ndistinguished_name=d\\n[d]\\n' > cnf; openssl req -x509 -config cnf \
                  -newkey ed25519 -nodes -keyout key -out sets.pem -utf8 -subj '/O=Müller/CN=a+UID=b+SN=c/OU=d'";
    shell(temporary.path(), script, "");
    for file in ["types.pem", "sets.pem"].map(|name| temporary.path().join(name)) {
        let certificate = ClientCertificate::new(&[CertificateDer::from_pem_file(&file).unwrap()]).unwrap();
        for (variable, form) in [("s_dn", "RFC2253"), ("s_dn_legacy", "compat")] {
            let arguments = ["x509", "-noout", "-subject", "-nameopt", form, "-in"];
            let printed = Command::new("openssl").args(arguments).arg(&file).output().unwrap().stdout;
            let own = format!("subject={}\n", certificate.variable(variable, 0).unwrap());
            assert_eq!(own, String::from_utf8(printed).unwrap());
        }
    }
}

#[test]
fn a_reachable_list_revokes_in_every_form_that_openssl_writes() {
    /// The names of lists, and the commands that print them.
    const FORMS: [(&str, &str); 6] = [
        ("der", "list sha256 | openssl crl -outform DER"),
        ("text", "list sha256 | openssl crl -text"),
        ("bundle", "{ printf '\\357\\273\\277'; cat ca.pem; list sha256; } | sed 's/$/\\r/'"),
        ("sha1", "list sha1"),
        ("md5", "list md5"),
        ("delta", "list 'sha256 -crlexts delta'"),
    ];
    const AUTHORITY: &str = r#"
KEY=rsa:2048; issue ca ca /CN=Clients $ca; KEY=
printf '[ca]\ndefault_ca=own\n[own]\ndatabase=index\ncertificate=ca.pem\nprivate_key=ca.key\ndefault_md=sha256\n' > ca.cnf
printf '[delta]\n2.5.29.27=critical,ASN1:INTEGER:1\n' >> ca.cnf
touch index
list() { openssl ca -config ca.cnf -gencrl -crldays 1 -md $1; }
"#;
    tools::require(&["openssl"]);
    let (temporary, service) = (tempfile::tempdir().unwrap(), Backend::responding_ok());
    let (folder, files) = (temporary.path(), temporary.path().to_owned());
    let lists = Backend::with_handler(move |mut stream| {
        let head = read_head(&mut BufReader::new(stream.try_clone().unwrap())).unwrap();
        let path = head.text.split(' ').nth(1).unwrap();
        let (status, body) = match path.strip_prefix("/moved/") {
            Some(name) => ("200 OK".to_owned(), std::fs::read(files.join(name)).unwrap()),
            None => (format!("301 Moved Permanently\r\nLocation: /moved{path}"), Vec::new()),
        };
        let head = format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n", body.len());
        let _ = stream.write_all(&[head.into_bytes(), body].concat());
    });
    let mut script = [ISSUE, AUTHORITY].concat();
    for (name, command) in FORMS {
        for owner in [format!("{name}-valid"), format!("{name}-revoked")] {
            script += &format!("issue {owner} ca /CN={owner} crlDistributionPoints=URI:$1/{name}\n");
        }
        script += &format!("openssl ca -config ca.cnf -revoke {name}-revoked.pem; {command} > {name}\n");
    }
    shell(folder, &script, &lists.url());
    let node = Node::started([("database", "embedded")]);
    let roots = [store_authority(&node, &folder.join("ca.pem"))];
    protect(&node, &service, &json!({"ca_certificates": roots, "skip_consumer_lookup": true}));
    for (name, _) in FORMS {
        let status = |owner| TlsClients { node: &node, folder }.curl("a.test", &format!("{name}-{owner}"), &[]).status;
        assert_eq!(["revoked", "valid"].map(status), [401, 200], "{name}: {}", node.log());
    }
    let log = node.log();
    let reports: Vec<_> = log.lines().filter(|line| line.contains("cannot use the CRL")).collect();
    assert!(reports.iter().all(|line| line.contains("/md5") || line.contains("/delta")) && reports.len() >= 2, "{log}");
}

#[test]
fn a_list_with_a_later_date_blocks_no_revocation() {
    const LISTS: &str = r#"
list() { openssl ca -config ca.cnf -gencrl -crldays 1 -crl_lastupdate $(date -u -d "$1" +%Y%m%d%H%M%SZ) -out $2; }
list '2 hours' ahead.pem; list '1 hour ago' once-ahead.pem
openssl ca -config ca.cnf -revoke ann.pem; list '2 hours ago' revoking.pem
"#;
    tools::require(&["openssl"]);
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path();
    let served = folder.join("list.pem");
    let lists = Backend::with_handler(move |stream| {
        read_head(&mut BufReader::new(stream.try_clone().unwrap()));
        let Ok(list) = std::fs::read_to_string(&served) else { return };
        let _ = write!(&stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{list}", list.len());
    });
    shell(folder, &[CREATE, LISTS].concat(), &lists.url());

    let service = Backend::responding_ok();
    let mut node = Node::started([("database", "embedded")]);
    let roots = [store_authority(&node, &folder.join("ca.pem"))];
    let config = json!({"ca_certificates": roots, "skip_consumer_lookup": true, "revocation_check_mode": "STRICT"});
    protect(&node, &service, &config);
    let status = |node: &Node| TlsClients { node, folder }.curl("a.test", "ann", &[]).status;
    assert_eq!(status(&node), 200);
    node.stop(START_LIMIT);
    let files = node.prefix().join("revocation-lists");
    let file = std::fs::read_dir(&files).unwrap().next().unwrap().unwrap().path();

    for stored in ["ahead.pem", "once-ahead.pem"] {
        std::fs::copy(folder.join(stored), &file).unwrap();
        std::fs::copy(folder.join("revoking.pem"), folder.join("list.pem")).unwrap();
        node = node.into_ready();
        node.wait_for("the revocation has no effect", START_LIMIT, |node| status(node) == 401);

        std::fs::remove_file(folder.join("list.pem")).unwrap();
        node.restart_with("log_level", "info");
        assert_eq!(status(&node), 401, "{stored}");
        node.stop(START_LIMIT);
    }
}

/// Returns the id of a new entity of `ca_certificates`.
fn store_authority(node: &Node, file: &Path) -> Value {
    node.admin_ok("POST", "/ca_certificates", &json!({"cert": std::fs::read_to_string(file).unwrap()}))["id"].take()
}

/// Creates a route for all requests, after a global `mtls-auth`.
fn protect(node: &Node, service: &Backend, config: &Value) {
    node.admin_ok("POST", "/plugins", &json!({"name": "mtls-auth", "config": config}));
    node.admin_ok("POST", "/services", &json!({"name": "s", "url": service.url()}));
    node.admin_ok("POST", "/services/s/routes", &json!({"paths": ["/"]}));
}
