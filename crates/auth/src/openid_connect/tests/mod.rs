//! Both plugins against a provider in memory. `tests/counterparts/openid` has the tests with a real one.

mod cluster;
mod community;
mod gateway;
mod issuers;
mod kept;
mod keys;
mod laws;
mod logins;
mod logouts;
mod lookups;
mod provider;
mod purposes;
mod recipes;
mod second_tokens;
mod spelling_laws;
mod tabs;
mod tenants;
mod tokens;
