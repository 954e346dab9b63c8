//! The cookies with the random keys that tie logins to their browser.
//!
//! A browser uses the key in its main cookie for all logins. Tabs that begin at once each get a new key, and overwrite
//! that cookie. So each key is also in a numbered cookie, its slot. Nodes of 0.2.0 read only the main one.

use std::sync::atomic::{AtomicU8, Ordering};

use http::header::COOKIE;
use tidegate_core::plugin::Exchange;
use tidegate_entity::write::random_secret;
use tidegate_plugin_kit::decode::request_headers::remove_named_cookies;
use uuid::Uuid;

use crate::openid_connect::browser::cookies::CookieAttributes;

/// Length of a key, which is that of `random_secret`.
const KEY_LEN: usize = 32;
/// Number of slots. Not one for each login: the images of one page could then fill the header `Cookie`.
const SLOTS: u8 = 16;
/// Maximum number of keys that are read from a request. Cookies for other paths can have the same names.
const KEYS_MAX: usize = 64;

pub(super) struct LoginKeys {
    cookie: CookieAttributes,
    /// Begins at random, so that nodes seldom choose the same slot.
    next_slot: AtomicU8,
}

/// A key in a request.
pub(super) struct SentKey<'e> {
    pub(super) key: &'e str,
    /// `None` for the main cookie.
    pub(super) slot: Option<u8>,
}

impl LoginKeys {
    pub(super) fn new(cookie: CookieAttributes) -> Self {
        Self { cookie, next_slot: AtomicU8::new(Uuid::new_v4().as_bytes()[0]) }
    }

    pub(super) fn sent<'e>(&self, exchange: &Exchange<'e>) -> Vec<SentKey<'e>> {
        let lines = exchange.request.header_map().get_all(COOKIE).iter();
        let cookies = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        cookies.filter_map(|cookie| self.read(cookie.trim_ascii())).take(KEYS_MAX).collect()
    }

    /// Returns the key and the slot for a new login, and sets its cookies.
    pub(super) fn issue(&self, exchange: &mut Exchange<'_>, max_age_s: Option<u64>) -> (String, u8) {
        let sent = self.sent(exchange);
        let key = sent.iter().find(|it| it.slot.is_none()).map_or_else(random_secret, |main| main.key.to_owned());
        let own_slot = sent.iter().filter(|it| it.key == key).find_map(|it| it.slot);
        let slot = own_slot.unwrap_or_else(|| self.next_slot.fetch_add(1, Ordering::Relaxed) % SLOTS);

        for slot in [None, Some(slot)] {
            self.cookie.set(exchange, &self.name(slot), &key, max_age_s);
        }
        (key, slot)
    }

    /// Deletes the cookies with this key, and removes those of all keys from the request for the upstream.
    pub(super) fn delete(&self, exchange: &mut Exchange<'_>, key: &str) {
        let sent = self.sent(exchange);
        for used in sent.iter().filter(|it| it.key == key) {
            self.cookie.delete(exchange, &self.name(used.slot));
        }

        let names: Vec<_> = sent.iter().map(|it| self.name(it.slot)).collect();
        remove_named_cookies(exchange, &names);
    }

    fn name(&self, slot: Option<u8>) -> String {
        slot.map_or_else(|| self.cookie.name.clone(), |slot| format!("{}.{slot}", self.cookie.name))
    }

    /// `cookie` has the form `NAME=VALUE`.
    fn read<'e>(&self, cookie: &'e [u8]) -> Option<SentKey<'e>> {
        let rest = cookie.strip_prefix(self.cookie.name.as_bytes())?;
        let (suffix, key) = str::from_utf8(rest).ok()?.split_once('=')?;
        let slot = if suffix.is_empty() { None } else { Some(suffix.strip_prefix('.')?.parse().ok()?) };
        let is_key = key.len() == KEY_LEN && key.bytes().all(|byte| byte.is_ascii_alphanumeric());
        is_key.then_some(SentKey { key, slot })
    }
}
