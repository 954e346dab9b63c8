//! The config of an instance of `session`.

use serde::Deserialize;

use crate::session::property::SessionProperty;

#[derive(Deserialize)]
pub(super) struct SessionConfig {
    pub(super) secret: Option<Box<str>>,
    pub(super) storage: Option<Box<str>>,
    pub(super) audience: Option<Box<str>>,
    pub(super) idling_timeout: Option<f64>,
    pub(super) rolling_timeout: Option<f64>,
    pub(super) absolute_timeout: Option<f64>,
    pub(super) stale_ttl: Option<f64>,
    pub(super) cookie_name: Option<Box<str>>,
    pub(super) cookie_path: Option<Box<str>>,
    pub(super) cookie_domain: Option<Box<str>>,
    pub(super) cookie_same_site: Option<Box<str>>,
    pub(super) cookie_http_only: Option<bool>,
    pub(super) cookie_secure: Option<bool>,
    pub(super) remember: Option<bool>,
    pub(super) remember_cookie_name: Option<Box<str>>,
    pub(super) remember_rolling_timeout: Option<f64>,
    pub(super) remember_absolute_timeout: Option<f64>,
    pub(super) response_headers: Option<Vec<SessionProperty>>,
    pub(super) request_headers: Option<Vec<SessionProperty>>,
    pub(super) read_body_for_logout: Option<bool>,
    pub(super) logout_methods: Option<Vec<Box<str>>>,
    pub(super) logout_query_arg: Option<Box<str>>,
    pub(super) logout_post_arg: Option<Box<str>>,
}
