//! Random request targets lose their credentials on the way into a log entry, and nothing else.

use crate::testing::{partly_encoded, seeds, text_of};
use crate::traffic::redaction::{REDACTED, admin_path, proxy_target};

const SECRET: &str = "s3cr3t";

fn shown(target: &str) -> String {
    String::from_utf8_lossy(&proxy_target(target.as_bytes(), |_, value| value == b"known-key")).into_owned()
}

#[test]
fn a_query_loses_exactly_its_credentials() {
    let names = ["apikey", "jwt", "access_token", "refresh_token", "id_token", "client_secret", "provision_key"];
    for ref mut random in seeds(1_000) {
        let mut sent = Vec::new();
        let mut expected = Vec::new();
        for _ in 0..random.below(6) {
            let other = text_of(random, &["a", "xjwt", "=", "%", "%26", "+", "?", "/", "ä"], 5);
            let name = random.pick(&names);
            let name = partly_encoded(random, name);
            let (argument, logged) = match random.below(3) {
                0 => (format!("{name}={SECRET}{other}"), format!("{name}={REDACTED}")),
                1 => ("k=known-key".to_owned(), format!("k={REDACTED}")),
                _ => (other.clone(), other),
            };
            sent.push(argument);
            expected.push(logged);
        }
        assert_eq!(shown(&format!("/a?{}", sent.join("&"))), format!("/a?{}", expected.join("&")));
    }
}

#[test]
fn an_encoded_name_is_a_credential_as_it_is_for_the_plugins() {
    assert_eq!(shown("/?access%5Ftoken=a&%6awt=b&a%5Fb=c"), "/?access%5Ftoken=REDACTED&%6awt=REDACTED&a%5Fb=c");
}

#[test]
fn no_secret_follows_its_collection_in_a_path() {
    let words = ["/", "/consumers", "/a", "/..", "/%", "/ä", "/edit"];
    for ref mut random in seeds(1_000) {
        let [before, between, after] = [(); 3].map(|()| text_of(random, &words, 2));
        let collection = random.pick(&["key-auth", "key-auths", "key_auths", "oauth2_tokens", "oauth2-tokens"]);
        let separator = random.pick(&["/", "//", "%2F", "%252f", "\\", ";", "%20", "="]);
        let rest = format!("{between}{separator}{SECRET}{after}");
        assert!(!shown(&format!("{before}/{collection}{rest}")).contains(SECRET), "{collection}{rest}");

        let mistyped = random.pick(&[collection, "sessions", "KeyAuths", "Session"]);
        let path = format!("{before}/{}{rest}", partly_encoded(random, mistyped));
        let logged = admin_path(&path, |_, _| false);
        assert!(!logged.contains(SECRET) && logged.starts_with(&before), "{path} became {logged}");
    }
}
