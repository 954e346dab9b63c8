//! The plugin's entities in the form that requests need: clients, access tokens and authorization codes.

use std::any::Any;
use std::sync::Arc;

use tidegate_core::plugin::directory::tickets::{TicketData, TicketKind};
use tidegate_core::plugin::directory::{CredentialData, Directory};
use tidegate_entity::kinds::credentials::oauth2_authorization_code::Oauth2AuthorizationCode;
use tidegate_entity::kinds::credentials::oauth2_credential::Oauth2Credential;
use tidegate_entity::kinds::credentials::oauth2_token::Oauth2Token;
use tidegate_entity::{Entity, Kind};
use uuid::Uuid;

use crate::authentication::named_credential;

/// The token entities, which are found by their access token and by their refresh token.
pub static TOKENS: TicketKind = TicketKind { kind: Kind::OAUTH2_TOKENS, read: read_token };
pub static AUTHORIZATION_CODES: TicketKind =
    TicketKind { kind: Kind::OAUTH2_AUTHORIZATION_CODES, read: read_authorization_code };

/// Reads the entity of a client application, which is found by its `client_id`. The whole entity is kept, because the
/// endpoints need its secret and its redirect URIs.
pub(super) fn read_client(entity: &Entity) -> Result<CredentialData, Box<str>> {
    let client: Oauth2Credential = entity.read()?;
    let named = named_credential(&client.client_id, client.consumer.id);
    Ok(CredentialData { is_referenced: true, verification_data: Some(Arc::new(client)), ..named })
}

fn read_token(entity: &Entity) -> Result<TicketData, Box<str>> {
    let token: Oauth2Token = entity.read()?;
    let keys = [Some(token.access_token.as_str()), token.refresh_token.as_deref()];
    Ok(TicketData {
        keys: keys.into_iter().flatten().map(Arc::from).collect(),
        expires_at_s: token.expires_at,
        content: Arc::new(token),
    })
}

fn read_authorization_code(entity: &Entity) -> Result<TicketData, Box<str>> {
    let code: Oauth2AuthorizationCode = entity.read()?;
    Ok(TicketData { keys: vec![code.code.as_str().into()], expires_at_s: code.expires_at, content: Arc::new(code) })
}

/// Returns the application with this client id.
pub(super) fn client_by_id(directory: &Directory, client_id: Option<&str>) -> Option<Arc<Oauth2Credential>> {
    directory.find_credential(Kind::OAUTH2_CREDENTIALS, client_id?)?.verification_data.clone()?.downcast().ok()
}

/// Returns the token entity with this access token.
pub(super) fn by_access_token<'a>(directory: &'a Directory, text: &str, now_s: u64) -> Option<&'a Oauth2Token> {
    find(directory, &TOKENS, text, now_s).filter(|token: &&Oauth2Token| token.access_token == text)
}

/// Returns the token entity with this refresh token.
pub(super) fn by_refresh_token<'a>(directory: &'a Directory, text: &str, now_s: u64) -> Option<&'a Oauth2Token> {
    find(directory, &TOKENS, text, now_s).filter(|token: &&Oauth2Token| token.refresh_token.as_deref() == Some(text))
}

/// Returns the entity of this authorization code.
pub(super) fn by_code<'a>(directory: &'a Directory, text: &str, now_s: u64) -> Option<&'a Oauth2AuthorizationCode> {
    find(directory, &AUTHORIZATION_CODES, text, now_s)
}

fn find<'a, T: Any>(directory: &'a Directory, kind: &TicketKind, key: &str, now_s: u64) -> Option<&'a T> {
    directory.tickets.find(kind.kind, key, now_s)
}

/// Whether `service` fulfils a restriction to one service. `None` permits all services.
pub(super) fn is_of_service(service: Option<Uuid>, restriction: Option<Uuid>) -> bool {
    restriction.is_none() || service == restriction
}
