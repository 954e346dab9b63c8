//! Tests of the settings as a whole, including all error messages.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use proptest::prelude::*;
use tidegate_core::listen::access_log::LogTarget;

use crate::settings::Settings;
use crate::settings::database::Database;
use crate::settings::listen::IpOrName;
use crate::settings::raw::SettingsSources;

fn load_bytes(file: &[u8], environment: &[(&str, &str)]) -> Result<Settings, Vec<String>> {
    Settings::load(&SettingsSources {
        environment: environment.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
        file: Some(PathBuf::from("a.conf")),
        prefix: None,
        read_file: &|path: &Path| match path.to_str() {
            Some("a.conf") => Ok(file.to_vec()),
            _ => Err(io::ErrorKind::NotFound.into()),
        },
    })
}

fn load(file: &str) -> Settings {
    load_bytes(file.as_bytes(), &[]).unwrap()
}

fn check_problems(file: &str, expected: &[&str]) {
    assert_eq!(load_bytes(file.as_bytes(), &[]).unwrap_err(), expected, "{file}");
}

#[test]
fn retry_directives_are_read_in_any_context_and_a_wrong_word_is_named() {
    let rules =
        load("nginx_http_proxy_next_upstream = error http_502; proxy_next_upstream_timeout 1m30s").next_upstream;
    assert_eq!(rules.http.time_max, Some(Duration::from_secs(90)));
    assert_eq!(rules.grpc, load("").next_upstream.http);
    assert_eq!(load("nginx_stream_proxy_next_upstream_tries = 2").next_upstream.streams.tries_max, Some(2));

    let problems = load_bytes(b"nginx_proxy_proxy_next_upstream = error http_501", &[]).unwrap_err();
    assert!(problems[0].contains("'error http_501' (off, or some of error, "), "{problems:?}");
}

#[test]
fn an_error_template_that_cannot_be_used_is_only_a_warning() {
    let folder = tempfile::tempdir().unwrap();
    for (name, content) in [("latin", &b"\xe9"[..]), ("long", &vec![b' '; 2 << 20][..]), ("percent", &b"5%"[..])] {
        std::fs::write(folder.path().join(name), content).unwrap();
    }

    for (name, reason) in [
        ("missing", "cannot read the file"),
        ("", "not a regular file"),
        ("latin", "UTF-8"),
        ("long", "2097152 bytes"),
        ("percent", "write %%"),
    ] {
        let settings = load(&format!("error_template_html = {}", folder.path().join(name).display()));
        let warnings = settings.warnings().join("\n");
        assert!(warnings.starts_with("error_template_html: ") && warnings.contains(reason), "{warnings}");
        assert!(settings.without_effect.is_empty());
    }
}

#[test]
fn defaults_are_valid() {
    let settings = load("");
    assert!(matches!(settings.database, Database::Embedded));
    assert_eq!(settings.node.prefix, Path::new("tidegate-data"));
    assert_eq!(
        (settings.proxy.listen.len(), settings.admin.listen.len(), settings.admin.status_listen.len()),
        (2, 2, 1)
    );
    assert_eq!(settings.logs.proxy_access, LogTarget::Stdout);
    assert_eq!(settings.logs.error, LogTarget::Stderr);
    assert_eq!(settings.logs.status_access, LogTarget::Off);
    assert!(settings.proxy.response_headers.server && settings.proxy.response_headers.admin_latency);
    assert!(!settings.proxy.response_headers.upstream_status);
    assert_eq!(settings.node.drain.delay, Duration::ZERO);
    assert!((100_000..=1_048_576).contains(&settings.node.limit_counters_max), "it depends on the memory");
    assert!(settings.cluster.listen.is_none());
    assert!(settings.warnings().is_empty());
}

#[test]
fn environment_of_kongs_tutorial_is_accepted() {
    let settings = load_bytes(
        b"",
        &[
            ("KONG_DATABASE", "postgres"),
            ("KONG_PG_HOST", "db.internal"),
            ("KONG_PG_USER", "kong"),
            ("KONG_PG_PASSWORD", "{vault://env/db-pass}"),
            ("DB_PASS", "hush"),
            ("KONG_PG_SSL", "on"),
            ("KONG_ADMIN_LISTEN", "0.0.0.0:8001"),
            ("KONG_TRUSTED_IPS", "0.0.0.0/0,::/0"),
            ("KONG_REAL_IP_HEADER", "Fly-Client-IP"),
            ("KONG_PROXY_ACCESS_LOG", "/dev/stdout"),
            ("KONG_NGINX_HTTP_CLIENT_MAX_BODY_SIZE", "10m"),
            ("FLY_MACHINE_ID", "3d8d9fe0c60189"),
            ("FLY_REGION", "fra"),
        ],
    )
    .unwrap();
    let Database::Postgres(postgres) = &settings.database else { panic!("{:?}", settings.database) };
    assert_eq!(
        (postgres.host.as_str(), postgres.password.as_deref(), postgres.ssl),
        ("db.internal", Some("hush"), true)
    );
    assert_eq!(settings.proxy.trusted_ips.len(), 2);
    assert_eq!(settings.proxy.real_ip_header, "fly-client-ip");
    assert_eq!(settings.proxy.client_max_body_size, 10 << 20);
    assert_eq!((settings.node.id.as_deref(), settings.node.region.as_str()), (Some("3d8d9fe0c60189"), "fra"));
    assert_eq!(settings.node.drain.delay, Duration::from_secs(5));
    assert_eq!(settings.warnings().len(), 1, "the Admin API is open");
}

#[test]
fn all_invalid_values_are_reported_together() {
    check_problems(
        "database = foo\nlog_level = x\npg_port = many\nproxy_listen = 8000\ntrusted_ips = 10.0.0.0/8, here\n",
        &[
            "log_level has an invalid value: 'x' (debug, info, notice, warn, error, crit, alert, emerg)",
            "database has an invalid value: 'foo' (embedded, postgres, off)",
            "pg_port is not a number: 'many'",
            "proxy_listen must be of form: [off] | <ip>:<port> [ssl] [http2] [proxy_protocol] [deferred] [bind] \
             [reuseport] [backlog=N] [ipv6only=on|off] [so_keepalive=on|off|IDLE:INTERVAL:COUNT], \
             [... next entry ...], got '8000'",
            "trusted_ips must be a comma separated list in the form of IPv4 or IPv6 address or CIDR block or 'unix:', \
             got 'here'",
        ],
    );
}

#[test]
fn each_mistake_has_its_message() {
    check_problems("headers = server_tokens, x-nonsense", &["headers: invalid entry 'x-nonsense'"]);
    check_problems("port_maps = 80", &["invalid port mapping (`port_maps`): 80"]);
    check_problems("ssl_cert = a.pem", &["ssl_cert_key must be specified"]);
    check_problems(
        "ssl_cert = a.pem, b.pem\nssl_cert_key = a.key",
        &["ssl_cert was specified 2 times while ssl_cert_key was specified 1 times"],
    );
    check_problems(
        "dns_resolver = here",
        &["dns_resolver must be a comma separated list in the form of IPv4/6 or IPv4/6:port, got 'here'"],
    );
    check_problems("dns_order = SRV, MX", &["dns_order: invalid entry 'MX'"]);
    check_problems("pg_ssl = yes", &["pg_ssl has an invalid value: 'yes' (on, off)"]);
    check_problems("role = data_plane", &["role has an invalid value: 'data_plane' (traditional)"]);
    check_problems(
        "database = postgres\npg_port = 70000",
        &["pg_port has an invalid value: '70000' (a whole number from 1 to 65535)"],
    );
    check_problems(
        "nginx_worker_processes = 0",
        &["nginx_worker_processes has an invalid value: '0' (auto, or a whole number from 1 to 256)"],
    );
    check_problems(
        "client_max_body_size = 10q",
        &["client_max_body_size has an invalid value: '10q' (bytes, as in 10m; 0: no limit)"],
    );
    check_problems(
        "cluster_listen = [::]:8005",
        &["cluster_listen needs cluster_secret, or cluster_cert with its key and authority"],
    );
    check_problems(
        "cluster_secret = 0123456789abcdef\ncluster_secret_previous = short",
        &[
            "cluster_secret is easy to guess: set it to the output of 'openssl rand -hex 32', the same on all nodes; to \
           change it while the cluster runs, set cluster_secret_previous to the present one",
        ],
    );
}

#[test]
fn cassandra_gets_kongs_message_first() {
    let problems = load_bytes(b"database = cassandra", &[]).unwrap_err();
    assert!(problems[0].starts_with("Cassandra as a datastore"), "{problems:?}");
}

#[test]
fn document_masks_secrets_and_has_typed_values() {
    let settings = load("pg_password = hush\nadmin_token = t\nproxy_listen = 127.0.0.1:8000\n");
    let document = &settings.document;
    assert_eq!(document["pg_password"], "******");
    assert_eq!(document["admin_token"], "******");
    assert_eq!(document["admin_token_readonly"], serde_json::Value::Null);
    assert_eq!(document["proxy_listen"], serde_json::json!(["127.0.0.1:8000"]));
    assert_eq!(document["pg_port"], 5432);
    assert_eq!(document["pg_ssl"], false);
    assert!(!document.to_string().contains("hush"));
}

#[test]
fn cluster_addresses_can_have_the_forms_of_kongs_chart() {
    let secret = "cluster_secret = the one secret of these tests";
    for (listen, expected) in [("0.0.0.0:8005 ssl, [::]:8005 ssl", "[::]:8005"), ("10.0.0.1:7 ssl", "10.0.0.1:7")] {
        for pod in ["10.0.0.1", "fd00::1"] {
            let cluster = load(&format!("{secret}\ncluster_listen = {listen}\ncluster_advertise = {pod}")).cluster;
            let expected: std::net::SocketAddr = expected.parse().unwrap();
            assert_eq!(cluster.listen, Some(expected));
            assert_eq!(cluster.advertise, Some((IpOrName::Ip(pod.parse().unwrap()), expected.port())));
        }
    }
    for listen in ["0.0.0.0:8005, [::]:8006", "10.0.0.1:8005, [::]:8005", "0.0.0.0:8005 proxy_protocol ssl"] {
        let problem = format!("cluster_listen has an invalid value: '{listen}' (off, or one IP:PORT)");
        check_problems(&format!("{secret}\ncluster_listen = {listen}"), &[&problem]);
    }
}

#[test]
fn cluster_settings_default_to_flys_variables() {
    let settings = load_bytes(
        b"cluster_secret = the one secret of these tests",
        &[("FLY_APP_NAME", "gate"), ("FLY_PRIVATE_IP", "fdaa::3"), ("FLY_MACHINE_ID", "e2")],
    )
    .unwrap();
    assert_eq!(settings.cluster.advertise, Some((IpOrName::Ip("fdaa::3".parse().unwrap()), 8005)));
    assert!(settings.cluster.on_fly);
    assert_eq!(settings.cluster.listen, Some("[::]:8005".parse().unwrap()));
    assert_eq!(settings.cluster.seeds.len(), 1);
}

#[test]
fn nginx_directives_set_client_timeouts() {
    let settings = load("nginx_http_keepalive_timeout = 5s\nnginx_http_client_body_timeout = 2m");
    let client_timeouts = settings.proxy.client_timeouts;
    assert_eq!((client_timeouts.head, client_timeouts.body), (Duration::from_secs(5), Duration::from_secs(120)));
    check_problems(
        "nginx_http_send_timeout = 0",
        &["nginx_http_send_timeout has an invalid value: '0' (a time above 0, as in 60s)"],
    );
}

#[test]
fn open_admin_api_without_a_token_is_warned_about() {
    assert_eq!(load("admin_listen = 0.0.0.0:8001").warnings().len(), 1);
    assert_eq!(load("admin_listen = 0.0.0.0:8001\nadmin_token = t").warnings().len(), 0);
    assert_eq!(load("admin_listen = off").warnings().len(), 0);
}

#[test]
fn settings_of_postgres_without_database_choose_no_store() {
    assert_eq!(load("database_url = postgres://a@db/c").unused_postgres.unwrap().settings.host, "db");
    assert_eq!(load("pg_host = db\ndatabase = postgres").warnings().len(), 0);
    assert_eq!(load("pg_host = db\ndatabase = embedded").warnings().len(), 0);
}

fn problems(file: &str, environment: &[(&str, &str)]) -> String {
    load_bytes(file.as_bytes(), environment).unwrap_err().join("\n")
}

#[test]
fn files_as_people_save_them_give_the_same_settings() {
    let clean = "admin_token = T\nlog_level = warn\npg_ssl = on\ntrusted_ips = 10.0.0.0/8\n";
    let utf16: Vec<u8> = format!("\u{feff}{clean}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let texts = [
        format!("\u{feff}{clean}"),
        clean.replace('\n', "\r"),
        clean.replace('\n', " \r\n\t"),
        "ADMIN_TOKEN = T\nKONG_LOG_LEVEL=\"WARN\"\nexport TIDEGATE_PG_SSL='On'\ntrusted_ips = \"10.0.0.0/8\""
            .to_owned(),
    ];
    for file in texts.map(String::into_bytes).into_iter().chain([utf16]) {
        let settings = load_bytes(&file, &[]).unwrap();
        assert_eq!((settings.admin.token.as_deref(), settings.warnings()), (Some("T"), Vec::new()), "{file:?}");
        assert_eq!(settings.document, load(clean).document, "{file:?}");
    }
    let variables = [("\u{feff}TIDEGATE_ADMIN_TOKEN", "T\r"), ("KONG_LOG_LEVEL", "warn\r")];
    let settings = load_bytes(b"", &variables).unwrap();
    assert_eq!((settings.admin.token.as_deref(), settings.logs.level.as_str()), (Some("T"), "warn"));
    let latin1 = load_bytes(b"\npg_user = zo\xeb", &[]).unwrap_err();
    assert_eq!(latin1, ["a.conf: line 2 is not UTF-8 text (byte 0xeb): save the file as UTF-8"]);
}

#[test]
fn quotes_around_names_hosts_and_sizes_are_removed() {
    let file = "database = postgres\nregion = 'fra'\nnode_id = 'a'\npg_host = '127.0.0.1'\nhistory_max_size = '8m'";
    for quote in ["'", "\""] {
        let settings = load_bytes(file.replace('\'', quote).as_bytes(), &[]).unwrap();
        assert_eq!((settings.node.region.as_str(), settings.warnings()), ("fra", Vec::new()));
        assert_eq!(settings.document, load_bytes(file.replace('\'', "").as_bytes(), &[]).unwrap().document);
    }
}

#[test]
fn probable_mistakes_are_named_with_their_place() {
    let file = "log_levl = warn\nlog_level: warn\npg_user = \"zoë\"\npg_password = a#b";
    let settings = load_bytes(file.as_bytes(), &[("TIDEGATE_LOGLEVEL", "warn"), ("KONG_VERSION", "3")]).unwrap();
    let expected = [
        "a.conf, line 1: unknown setting 'log_levl': did you mean 'log_level'?",
        "a.conf, line 3: pg_user is enclosed in quotes, which count as part of the value",
        "a.conf, line 4: pg_password ends at the '#', which begins a comment: write it as '\\#'",
        "a.conf, line 2 is not of the form 'name = value': log_level is not set by it",
        "TIDEGATE_LOGLEVEL: unknown setting 'loglevel': did you mean 'log_level'?",
    ];
    assert_eq!(settings.warnings(), expected);
}

#[test]
fn no_mistake_turns_off_the_admin_token() {
    for (file, environment) in [
        ("admin_tokn = T", &[][..]),
        ("admin_token: T", &[]),
        ("admin_token T=", &[]),
        ("admin-token = T", &[]),
        ("admin_token = #T", &[]),
        ("admin_token_file = /run/secrets/token", &[]),
        ("", &[("KONG_ADMIN_TOKN", "T")]),
        ("", &[("tidegate_admin_token", "T")]),
        ("", &[("TIDEGATE_ADMIN_TOKEN", " ")]),
        ("\n", &[("TIDEGATE_ADMIN_TOKEN_FILE", "a.conf")]),
        ("admin_token = {vault://env/t}", &[("T", " ")]),
    ] {
        assert!(problems(file, environment).contains("admin_token"), "{file} {environment:?}");
    }
}

#[test]
fn directives_of_nginx_are_spellings_of_settings() {
    for context in ["http", "proxy", "location"] {
        let directives = "real_ip_header = X-Forwarded-For|real_ip_recursive = on|client_max_body_size = \"1k\"|\
                          set_real_ip_from = 10.0.0.0/8; set_real_ip_from ::1|large_client_header_buffers = 2 1k|\
                          ssl_protocols = TLSv1.3|keepalive_requests = 7|proxy_ssl_verify = on";
        let file: String = directives.split('|').map(|line| format!("nginx_{context}_{line}\n")).collect();
        let Settings { proxy, without_effect, .. } = load(&format!("trusted_ips = 127.0.0.1\n{file}"));
        assert_eq!((proxy.real_ip_header.as_str(), proxy.real_ip_recursive), ("x-forwarded-for", true));
        assert_eq!((proxy.client_max_body_size, proxy.trusted_ips.len(), proxy.head.head_bytes), (1024, 3, 2048));
        assert_eq!((proxy.tls.tls12_suites.len(), proxy.keepalive_requests, proxy.upstream.tls.verify), (0, 7, true));
        assert_eq!(without_effect, [""; 0]);
    }
    let nested =
        "nginx_location_keepalive_requests = 3\nnginx_proxy_keepalive_requests = 2\nnginx_http_keepalive_requests = 1";
    assert_eq!(load(nested).proxy.keepalive_requests, 3);
    assert_eq!(load("ssl_protocols = TLSv1.3\nproxy_lean = on").without_effect, ["proxy_lean", "ssl_protocols"]);
}

#[test]
fn directives_that_restrict_access_prevent_the_start() {
    for line in [
        "nginx_proxy_ssl_verify_client = on",
        "nginx_http_ssl_verify_client = optional",
        "nginx_status_ssl_verify_client = on",
        "nginx_admin_deny = all",
        "nginx_admin_allow = 10.0.0.0/8",
        "nginx_proxy_auth_basic = closed",
        "nginx_location_auth_request = /auth",
        "nginx_admin_ssl_verify_clients = on",
    ] {
        assert!(problems(line, &[]).contains(line.split(' ').next().unwrap()), "{line}");
    }
    assert!(problems("nginx_admin_client_max_body_size = 1m; deny all", &[]).contains("nginx_admin_deny"));
    let open = "nginx_proxy_ssl_verify_client = off\nnginx_proxy_allow = all\nnginx_sproxy_deny = all\n\
                nginx_proxy_proxy_ssl_name = a\nnginx_proxy_ssl_verify_depth = 2";
    assert_eq!(load(open).without_effect.len(), 5);
    assert!(problems("stream_listen = 127.0.0.1:1\nnginx_sproxy_deny = all", &[]).contains("nginx_sproxy_deny"));
    let verifying = load("stream_listen = 127.0.0.1:1\nnginx_stream_proxy_ssl_verify = on");
    assert!(verifying.streams.unwrap().upstream_tls.verify);
}

#[test]
fn application_protocols_of_streams_are_a_list_of_short_names() {
    let line = |value: &str| format!("stream_listen = 127.0.0.1:1 ssl\nnginx_stream_ssl_alpn = {value}");
    assert_eq!(load(&line("h2 \"http/1.1\"")).streams.unwrap().application_protocols, [&b"h2"[..], b"http/1.1"]);
    assert!(problems(&line(&"a".repeat(256)), &[]).contains("at most 255 bytes"));
}

#[test]
fn directives_that_shield_a_service_or_a_client_prevent_the_start() {
    for context in ["http", "proxy", "location"] {
        for directive in [
            "proxy_set_header = Priority \"\"",
            "proxy_set_header = 'Priority \"\"'",
            "proxy_set_header = X-Forwarded-For $remote_addr",
            "proxy_set_header = Connection ''; proxy_set_header X-User anonymous",
            "grpc_set_header = X-User ''",
            "more_clear_input_headers = X-Internal-*",
            "proxy_pass_request_headers = off",
            "proxy_hide_header = X-Powered-By",
            "more_clear_headers = Server",
            "more_set_headers = 'X-A: 1' 'Server: '",
            "more_set_headers = Server",
            "proxy_cookie_flags = ~ secure",
            "grpc_ssl_verify = on",
        ] {
            let line = format!("nginx_{context}_{directive}");
            let problems = problems(&line, &[]);
            assert!(problems.contains(line.split(' ').next().unwrap()) && problems.contains("cannot obey"), "{line}");
        }
    }
    assert!(problems("nginx_admin_ssl_protocols = TLSv1.3", &[]).contains("cannot obey"));
    assert!(problems("nginx_admin_underscores_in_headers = off", &[]).contains("only to the proxy"));
    assert!(problems("allow_path_headers = X-Path", &[]).contains("'X-Path': use any of SCRIPT_NAME, "));
    let hidden = "nginx_proxy_expires = 1d; proxy_set_header A ''\nnginx_proxy_proxy_set_header = Connection ''";
    assert!(problems(hidden, &[]).contains("nginx_proxy_proxy_set_header for A "));
    assert!(!problems("nginx_proxy_proxy_set_header = Authorization \"Bearer hush\"", &[]).contains("hush"));
    for line in [
        "nginx_proxy_proxy_set_header = Upgrade $http_upgrade; proxy_set_header Connection \"upgrade\"",
        "nginx_proxy_proxy_set_header = X-Real-IP $remote_addr",
        "nginx_proxy_proxy_pass_request_headers = on",
        "nginx_proxy_add_header = X-Frame-Options DENY",
        "nginx_proxy_more_set_headers = \"Content-Security-Policy: img-src 'self' data:\"",
        "nginx_proxy_proxy_ssl_protocols = TLSv1.3",
        "nginx_admin_ssl_protocols = TLSv1.2 TLSv1.3",
    ] {
        assert_eq!(load(line).without_effect.len(), 1, "{line}");
    }
}

#[test]
fn pg_ssl_required_requires_tls() {
    let settings = load("database = postgres\npg_ssl_required = on");
    assert!(matches!(settings.database, Database::Postgres(postgres) if postgres.ssl));
}

fn warnings(file: &str, environment: &[(&str, &str)]) -> String {
    load_bytes(file.as_bytes(), environment).unwrap().warnings().join("\n")
}

#[test]
fn a_failed_protection_stops_the_start_unless_the_admin_api_has_another() {
    let lines = [
        "admin token = hush",
        "Admin API key: hush",
        "- KONG_ADMIN_TOKEN=hush",
        "  - name: KONG_ADMIN_TOKEN",
        "ENV TIDEGATE_ADMIN_TOKEN hush",
        "-e KONG_ENFORCE_RBAC=on",
        "admin_password = hush",
        "enforce_rbac = both",
        "admin_listen = 127.0.0.1:8001\nnginx_admin_ssl_verify_client = on\nnginx_admin_ssl_client_certificate = a",
    ];
    let variables = [
        "KONG_ADMIN_API_TOKEN",
        "KONG_ADMIN_API_KEY_FILE",
        "KONG_ENFORCE_RBAC",
        "KONG_ADMIN_GUI_AUTH",
        "TIDEGATE_ADMIN_KEY",
        "TIDEGATE_API_TOKEN",
    ];
    let cases = lines.map(|line| (line, None)).into_iter().chain(variables.map(|name| ("", Some((name, "hush")))));
    for (file, variable) in cases {
        let problem = problems(file, variable.as_slice());
        assert!(problem.starts_with("the Admin API would be open: ") && !problem.contains("hush"), "{problem}");
        let warning = warnings(&format!("{file}\nadmin_token = T"), variable.as_slice());
        assert!(!warning.is_empty() && !warning.contains("hush"), "{file} {variable:?}: {warning}");
        assert!(load_bytes(format!("{file}\nadmin_listen = off").as_bytes(), variable.as_slice()).is_ok());
    }
}

#[test]
fn other_restrictions_in_an_invalid_line_stop_the_start() {
    for (line, name) in [
        ("- KONG_TRUSTED_IPS=10.0.0.0/8", "trusted_ips"),
        ("Environment=KONG_ADMIN_TOKEN=hush", "admin_token"),
        ("cluster secret = hush", "cluster_secret"),
        ("set KONG_NGINX_PROXY_DENY=all", "nginx_proxy_deny"),
    ] {
        let expected = format!("a.conf, line 1 is not of the form 'name = value', and {name} restricts access");
        assert_eq!(problems(line, &[]), expected);
    }
    assert_eq!(
        warnings("- KONG_LOG_LEVEL=warn", &[]),
        "a.conf, line 1 is not of the form 'name = value': it is ignored"
    );
}

#[test]
fn variables_of_other_programs_do_not_stop_the_start() {
    for variable in [
        ("KONG_ADMIN_URL", "http://kong:8001"),
        ("KONG_ADMIN_API_URI", "http://kong:8001"),
        ("KONG_ADMIN_GUI_SESSION_CONF", "{}"),
        ("KONG_API_KEY", "k"),
        ("KONG_PASSWORD", "p"),
        ("KONG_TEST_ADMIN_TOKEN", "t"),
        ("KONG_ENV_KONG_ADMIN_TOKEN", "t"),
        ("KONG_ADMIN_AUTH_SERVICE_HOST", "10.0.0.1"),
        ("KONG_ADMIN_TOKEN_PORT_80_TCP_ADDR", "10.0.0.1"),
        ("TIDEGATE_ADMIN_AUTH_PORT", "tcp://10.0.0.1:80"),
        ("KONG_ENFORCE_RBAC", "off"),
        ("KONG_ADMIN_API_TOKEN", ""),
    ] {
        assert_eq!(load_bytes(b"", &[variable]).err(), None, "{variable:?}");
    }
}

#[test]
fn a_placeholder_is_no_token() {
    for text in ["${TOKEN}", "$TOKEN", "\"${TOKEN:-}\"", "$(TOKEN)", "{{ .Values.token }}", "<token>", "{vault://env/t"]
    {
        for name in ["admin_token", "admin_token_readonly", "cluster_secret"] {
            assert!(problems(&format!("{name} = {text}"), &[]).contains(&format!("{name} is a placeholder")), "{text}");
        }
    }
    assert_eq!(warnings("admin_token = {vault://env/t}\nadmin_token_readonly = $2y$10$a", &[("T", "hush")]), "");
}

#[test]
fn plain_admin_listeners_beside_client_certificates_are_named() {
    let warnings = |listen: &str| {
        let verify = "admin_token = T\nnginx_admin_ssl_verify_client = on\nnginx_admin_ssl_client_certificate = a";
        warnings(&format!("{verify}\nadmin_listen = {listen}"), &[])
    };
    assert_eq!(warnings("127.0.0.1:8001, 0.0.0.0:8444 ssl"), "");
    assert!(warnings("0.0.0.0:8001, 0.0.0.0:8444 ssl").contains("has no effect on '0.0.0.0:8001'"));
}

#[test]
fn an_empty_variable_cannot_hide_a_token() {
    let hidden = "admin_token is empty, which turns off the token";
    assert!(problems("admin_token = T", &[("KONG_ADMIN_TOKEN", "")]).contains(hidden));
    assert!(problems("", &[("KONG_ADMIN_TOKEN", "T"), ("TIDEGATE_ADMIN_TOKEN", "")]).contains(hidden));
    assert!(warnings("admin_token = T", &[("KONG_ADMIN_TOKEN", ""), ("TIDEGATE_ADMIN_TOKEN", "U")]).contains(hidden));
    assert!(warnings("", &[("KONG_ADMIN_TOKEN", "")]).contains("is empty, so it is turned off"));
}

#[test]
fn an_empty_path_of_a_token_file_is_named() {
    assert_eq!(warnings("", &[("KONG_ADMIN_TOKEN_FILE", "")]), "KONG_ADMIN_TOKEN_FILE is empty, so it is ignored");
    assert_eq!(warnings("", &[("KONG_PG_PASSWORD_FILE", "")]), "");
}

#[test]
fn logs_go_to_devices_or_under_the_prefix() {
    for (text, expected) in [
        ("off", LogTarget::Off),
        ("stderr", LogTarget::Stderr),
        ("/dev/stdout combined buffer=32k flush=5s", LogTarget::Stdout),
        ("logs/access.log", LogTarget::File("/p/logs/access.log".into())),
        ("\"/var/my log\" combined", LogTarget::File("/var/my log".into())),
    ] {
        let settings = load(&format!("prefix = /p\nproxy_access_log = {text}"));
        assert_eq!((settings.warnings(), settings.logs.proxy_access), (Vec::new(), expected), "{text}");
    }
}

#[test]
fn log_targets_of_nginx_that_tidegate_lacks_are_refused() {
    for line in [
        "proxy_access_log = syslog:server=127.0.0.1:514,tag=kong combined",
        "admin_access_log = logs/$host.log",
        "proxy_error_log = memory:32m",
    ] {
        let (name, text) = line.split_once(" = ").unwrap();
        assert!(problems(line, &[]).starts_with(&format!("{name} has an invalid value: '{text}'")), "{line}");
    }
}

#[test]
fn parts_of_values_without_effect_are_named() {
    for (line, warning) in [
        ("proxy_access_log = a combined if=$loggable", "'if=$loggable' has no effect: all requests are logged"),
        ("proxy_access_log = a.gz gzip", "'gzip' has no effect"),
        ("admin_access_log = a mine", "'mine' has no effect"),
        ("nginx_http_keepalive_timeout = 75s 60s", "the second time has no effect"),
        ("nginx_proxy_gzip_types = text/css, text/*", "'text/*' matches no response"),
    ] {
        assert!(warnings(line, &[]).contains(warning), "{line}");
    }
    assert_eq!(load("nginx_http_gzip_types = text/css").without_effect, ["nginx_proxy_gzip_types"]);
}

#[test]
fn commas_separate_the_types_to_compress() {
    let settings = load("nginx_proxy_gzip = on\nnginx_proxy_gzip_types = text/css,application/json, text/xml");
    assert_eq!((settings.warnings().len(), settings.without_effect.len()), (0, 0));
    assert_eq!(settings.proxy.gzip.unwrap().types, ["text/css", "application/json", "text/xml", "text/html"]);
}

#[test]
fn the_keepalive_timeout_has_the_forms_of_nginx() {
    for (text, head_s, requests) in [("75s 60s", 75, 10_000), ("1m30s", 90, 10_000), ("0", 65, 1)] {
        let proxy = load(&format!("nginx_http_keepalive_timeout = {text}")).proxy;
        assert_eq!((proxy.client_timeouts.head.as_secs(), proxy.keepalive_requests), (head_s, requests), "{text}");
    }
    assert!(problems("nginx_http_keepalive_timeout = 75s soon", &[]).contains("invalid value"));
}

#[test]
fn invisible_characters_are_spelt_out() {
    assert!(problems("log_level = \u{200b}warn", &[]).contains("'<invisible character U+200B>warn'"));
    assert!(warnings("log\u{a0}level = warn", &[]).contains("'log<no-break space U+00A0>level'"));
    assert!(warnings("admin_token = a\u{a0}b", &[]).contains("admin_token contains a no-break space"));
    assert_eq!(load("export\u{a0}log_level\u{a0}=\u{a0}warn").logs.level, "warn");
}

proptest! {
    #[test]
    fn any_file_is_loaded_or_rejected(bytes in prop::collection::vec(any::<u8>(), 0..400)) {
        let _ = load_bytes(&bytes, &[]).map_err(|problems| assert!(!problems.is_empty()));
    }

    #[test]
    fn any_value_of_any_property_is_accepted_or_rejected(
        at in 0..crate::settings::table::PROPERTIES.len(),
        value in "[ -~éß\\t]{1,40}",
    ) {
        let name = crate::settings::table::PROPERTIES[at].name;
        let variable = format!("TIDEGATE_{}", name.to_uppercase());
        let _ = load_bytes(b"", &[(&variable, &value)]).map_err(|problems| {
            assert!(problems.iter().all(|problem| !problem.is_empty()));
        });
    }
}
