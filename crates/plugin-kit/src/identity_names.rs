//! The names of the identity headers in Kong's spelling, for writing them. Look-ups use those in `identity`.

use tidegate_core::http1::header_name::{StaticHeaderName, header_name};

pub static CONSUMER_ID: StaticHeaderName = header_name!(exactly "X-Consumer-ID");
pub static CONSUMER_CUSTOM_ID: StaticHeaderName = header_name!(exactly "X-Consumer-Custom-ID");
pub static CONSUMER_USERNAME: StaticHeaderName = header_name!(exactly "X-Consumer-Username");
pub static CONSUMER_GROUPS: StaticHeaderName = header_name!(exactly "X-Consumer-Groups");
pub static CREDENTIAL_IDENTIFIER: StaticHeaderName = header_name!(exactly "X-Credential-Identifier");
pub static CREDENTIAL_NAME: StaticHeaderName = header_name!(exactly "X-Credential-Name");
pub static CREDENTIAL_TAGS: StaticHeaderName = header_name!(exactly "X-Credential-Tags");
pub static ANONYMOUS: StaticHeaderName = header_name!(exactly "X-Anonymous-Consumer");
pub static AUTHENTICATED_GROUPS: StaticHeaderName = header_name!(exactly "X-Authenticated-Groups");
pub static AUTHENTICATED_SCOPE: StaticHeaderName = header_name!(exactly "X-Authenticated-Scope");
pub static AUTHENTICATED_USER_ID: StaticHeaderName = header_name!(exactly "X-Authenticated-UserId");

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::IDENTITY_HEADERS;

    #[test]
    fn the_names_are_those_that_a_client_cannot_send() {
        let written = [
            &CONSUMER_ID,
            &CONSUMER_CUSTOM_ID,
            &CONSUMER_USERNAME,
            &CONSUMER_GROUPS,
            &CREDENTIAL_IDENTIFIER,
            &ANONYMOUS,
            &AUTHENTICATED_GROUPS,
            &AUTHENTICATED_SCOPE,
            &AUTHENTICATED_USER_ID,
        ];
        assert_eq!(written.map(|name| &name.header), IDENTITY_HEADERS);
    }
}
