//! Both plugins against a provider in memory. `tests/counterparts/openid` has the tests with a real one.

mod community;
mod gateway;
mod issuers;
mod keys;
mod logins;
mod lookups;
mod provider;
mod purposes;
mod second_tokens;
mod tokens;
