//! The part of the plugin interface that only logins have: the plugins that read a client's credentials.

use crate::plugin::entry::credential_names::CredentialNames;
use crate::plugin::{Exchange, Step};

/// What a login does for each request of its routes, even if its condition is false.
pub trait LoginPlugin {
    /// Adds the names under which the instance looks for credentials, so that logs redact their values.
    fn add_credential_names(&self, names: &mut CredentialNames) {
        let _ = names;
    }

    /// Whether the instance needs `access_skipped`. It then has its `Plugin::phases` on routes that skip it, too.
    fn acts_if_skipped(&self) -> bool {
        false
    }

    /// Runs instead of `access` if the condition is false. Answers the requests that are meant for the login itself, such
    /// as a logout; only these get the later phases. From other requests, it removes the credentials that its config hides.
    ///
    /// A value that another reader may need is removed only if it is a valid credential. That is any value if
    /// `has_later_login`, and otherwise `Authorization`. A login that cannot verify without a server judges that header
    /// by its scheme.
    fn access_skipped(&self, exchange: &mut Exchange<'_>, has_later_login: bool) -> Step {
        let _ = (exchange, has_later_login);
        Step::Continue
    }
}
