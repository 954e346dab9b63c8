//! The phase `access`. The first credentials that a request has decide: a return from the provider's login, a session, an
//! access token, a grant. A request without any is sent to the login.

use std::rc::Rc;
use std::sync::Arc;

use http::Method;
use tidegate_core::log_throttled;
use tidegate_core::plugin::exchange::body_demand::BodyDemand;
use tidegate_core::plugin::{Exchange, Resume, Step};
use tidegate_entity::syntax::bounded_regex::BoundedRegex;
use tidegate_entity::syntax::path_readings::other_readings;
use tidegate_plugin_kit::identity::{accept_token, remove_forged_headers};

use crate::authentication::continue_as_anonymous;
use crate::digest::digest;
use crate::openid_connect::admissions::{self, Admission, AdmissionScope};
use crate::openid_connect::browser::login::LoginReturn;
use crate::openid_connect::browser::login_action::ReturnedBrowser;
use crate::openid_connect::browser::sessions::{BrowserSession, SessionCookies, TokenNeed};
use crate::openid_connect::config::AuthMethod;
use crate::openid_connect::credentials::{CredentialPlace, token_text};
use crate::openid_connect::ending::end_session;
use crate::openid_connect::engine::{Admitted, OpenidEngine};
use crate::openid_connect::failure::{AuthFailure, AuthResult};
use crate::openid_connect::provider::endpoints::{CallContext, TokenGrant};
use crate::openid_connect::refresh::provide_tokens;
use crate::openid_connect::request::RequestParameters;
use crate::openid_connect::responses::{add_response_header, redirect};
use crate::openid_connect::second_tokens::{self, FORM_BYTES_MAX};

/// How the credentials of a request have arrived.
enum Arrival {
    Presented(CredentialPlace),
    Returned(ReturnedBrowser),
    Session(Box<BrowserSession>),
}

pub(crate) fn run(engine: &Arc<OpenidEngine>, exchange: &mut Exchange<'_>) -> Step {
    if is_exempt(engine, exchange) {
        remove_own_headers(engine, exchange);
        return Step::Continue;
    }
    let request = RequestParameters::of(exchange);
    if let Some(login) = engine.login.as_ref().and_then(|login| login.find_return(&request)) {
        let context = engine.endpoints().context(&request, login.client, true);
        return with_return(engine, login, context);
    }
    let Some((sessions, mut session, client)) = open_session(engine, exchange) else {
        return without_session(engine, exchange);
    };
    let context = engine.endpoints().context(&request, client, true);
    if engine.logout.is_requested(&request) {
        // Also after a timeout of the session, because some providers need its ID token.
        log_out(engine, exchange, sessions, session, context)
    } else if sessions.resume(&mut session, exchange.now_s) {
        with_session(engine, exchange, sessions, session, context)
    } else {
        without_session(engine, exchange)
    }
}

/// Whether the config lets a request pass without authentication.
pub(super) fn is_exempt(engine: &OpenidEngine, exchange: &Exchange<'_>) -> bool {
    (engine.skips_authenticated && exchange.credential.is_some())
        || (!engine.runs_on_preflight && exchange.request.method == Method::OPTIONS)
        || matches_all_readings(&engine.exempt_paths, exchange.path)
}

/// Returns the session in the cookies of a request, and the position of its client.
pub(super) fn open_session<'e>(
    engine: &'e OpenidEngine,
    exchange: &Exchange<'_>,
) -> Option<(&'e SessionCookies, BrowserSession, usize)> {
    let sessions = engine.sessions.as_ref()?;
    let session = sessions.open(exchange)?;
    let clients = &engine.endpoints().clients;
    // A route without clients accepts the sessions that other routes have begun.
    let client = clients.position(&session.content.client_id).or(clients.all.is_empty().then_some(0))?;
    Some((sessions, session, client))
}

pub(super) fn log_out(
    engine: &Arc<OpenidEngine>,
    exchange: &mut Exchange<'_>,
    sessions: &SessionCookies,
    session: BrowserSession,
    context: CallContext,
) -> Step {
    sessions.delete(exchange);
    sessions.hide(exchange);
    end_session(engine, sessions, session, context)
}

fn matches_all_readings(patterns: &[BoundedRegex], path: &[u8]) -> bool {
    let matches = |path: &[u8]| patterns.iter().any(|pattern| pattern.is_match_unbounded(path));
    matches(path) && other_readings(path).iter().all(|reading| matches(reading))
}

fn with_return(engine: &Arc<OpenidEngine>, login: LoginReturn, context: CallContext) -> Step {
    let client = context.client;
    wait(
        engine,
        async move |engine| {
            let admitted = engine.admit_login(&login, &context).await;
            (admitted, ReturnedBrowser { part: login.part, target: login.target }, login.browser_key)
        },
        move |engine, exchange, (admitted, returned, browser_key)| {
            if let Some(login) = engine.login.as_ref().filter(|_| admitted.is_ok()) {
                login.end(exchange, &browser_key);
            }
            finish(engine, exchange, admitted, Arrival::Returned(returned), client)
        },
    )
}

fn with_session(
    engine: &Arc<OpenidEngine>,
    exchange: &mut Exchange<'_>,
    sessions: &SessionCookies,
    mut session: BrowserSession,
    context: CallContext,
) -> Step {
    let need = sessions.need(&session, exchange.now_s);
    let client = context.client;
    let scope = engine.scope(client, false);
    let key = |session: &BrowserSession| {
        let method = format!("{:?}", session.content.method);
        digest(["session", &method, &session.content.client_id].into_iter().chain(session.content.tokens.texts()))
    };
    if need == TokenNeed::Nothing
        && !session.is_in_doubt
        && let Some(admission) = admitted_before(exchange, scope, &key(&session))
    {
        return finish(engine, exchange, Ok(admission), Arrival::Session(Box::new(session)), client);
    }
    wait(
        engine,
        async move |engine| {
            let admitted = match provide_tokens(engine, &mut session, &context).await {
                Ok(()) => engine.admit_session(&session.content, &context).await,
                Err(failure) => Err(failure),
            };
            (remember(scope, &key(&session), admitted, &context), session)
        },
        move |engine, exchange, (admitted, session)| match admitted {
            Err(ref failure @ AuthFailure::Invalid(ref reason)) => {
                log_throttled!(info, by: reason, "openid-connect: a session has ended: {reason}");
                if let Some(sessions) = engine.sessions.as_ref().filter(|_| engine.refusals.ends_session(failure)) {
                    sessions.delete(exchange);
                }
                without_session(engine, exchange)
            }
            _ => finish(engine, exchange, admitted, Arrival::Session(Box::new(session)), client),
        },
    )
}

fn without_session(engine: &Arc<OpenidEngine>, exchange: &mut Exchange<'_>) -> Step {
    let request = RequestParameters::of(exchange);
    let client = engine.endpoints().clients.select(&request);
    let (token, place) = match engine.search.token(&request) {
        Ok(Some(found)) => found,
        Ok(None) => return without_token(engine, exchange, client),
        Err(failure) => return refuse(engine, exchange, failure, None, client),
    };
    let scope = engine.scope(client, true);
    if let Some(admission) = admitted_before(exchange, scope, &token) {
        return finish(engine, exchange, Ok(admission), Arrival::Presented(place), client);
    }
    let token = token_text(&token);
    let context = engine.endpoints().context(&request, client, false);
    wait(
        engine,
        async move |engine| {
            let token = token?;
            remember(scope, token.as_bytes(), engine.admit_token(token.clone(), &context).await, &context)
        },
        move |engine, exchange, admitted| finish(engine, exchange, admitted, Arrival::Presented(place), client),
    )
}

fn without_token(engine: &Arc<OpenidEngine>, exchange: &mut Exchange<'_>, client: usize) -> Step {
    let request = RequestParameters::of(exchange);
    let Some((grants, place)) = engine.search.grants(&request) else {
        return without_credentials(engine, exchange, client);
    };
    let scope = engine.scope(client, false);
    let key = digest(grants.iter().flat_map(TokenGrant::parts));
    if let Some(admission) = admitted_before(exchange, scope, &key) {
        return finish(engine, exchange, Ok(admission), Arrival::Presented(place), client);
    }
    let context = engine.endpoints().context(&request, client, false);
    wait(
        engine,
        async move |engine| remember(scope, &key, engine.admit_grants(&grants, &context).await, &context),
        move |engine, exchange, admitted| finish(engine, exchange, admitted, Arrival::Presented(place), client),
    )
}

fn without_credentials(engine: &Arc<OpenidEngine>, exchange: &mut Exchange<'_>, client: usize) -> Step {
    let request = RequestParameters::of(exchange);
    if engine.sessions.is_some() && engine.logout.is_requested(&request) {
        // The provider's session may outlast that of the gateway.
        let (engine, context) = (Arc::clone(engine), engine.endpoints().context(&request, client, true));
        return Step::wait_for(async move { engine.logout.respond(None, engine.endpoints(), &context).await });
    }
    if engine.login.as_ref().is_some_and(|login| login.is_foreign_return(&request)) {
        let failure = AuthFailure::Invalid("this browser has not begun the login, or has not kept its cookie".into());
        return refuse_return(engine, exchange, failure, client);
    }
    if engine.login.is_none() || !engine.starts_logins {
        return refuse(engine, exchange, AuthFailure::NoCredentials, None, client);
    }
    wait(
        engine,
        async move |engine| engine.login.as_ref().ok_or(AuthFailure::NoCredentials)?.address(engine.endpoints()).await,
        move |engine, exchange, address| match (address, &engine.login) {
            (Ok(address), Some(login)) => {
                login.begin(exchange, &address, client, engine.endpoints().clients.id(client))
            }
            (address, _) => refuse(engine, exchange, address.err().unwrap_or(AuthFailure::NoCredentials), None, client),
        },
    )
}

/// Ends the phase after the credentials were checked. Only an admitted client makes the node read a long form.
fn finish(
    engine: &Arc<OpenidEngine>,
    exchange: &mut Exchange<'_>,
    admitted: Admitted,
    arrival: Arrival,
    client: usize,
) -> Step {
    if admitted.is_err() || !second_tokens::lacks_form(&engine.search, exchange) {
        return conclude(engine, exchange, admitted, arrival, client);
    }
    let received = BodyDemand::make(exchange.extensions, FORM_BYTES_MAX);
    wait(
        engine,
        async move |_| received.await,
        move |engine, exchange, ()| conclude(engine, exchange, admitted, arrival, client),
    )
}

fn conclude(
    engine: &OpenidEngine,
    exchange: &mut Exchange<'_>,
    admitted: Admitted,
    arrival: Arrival,
    client: usize,
) -> Step {
    let accepted = admitted.and_then(|admission| accept(engine, exchange, &admission, &arrival, client));
    match (accepted, arrival) {
        (Ok(step), _) => step,
        (Err(failure), Arrival::Presented(place)) => refuse(engine, exchange, failure, Some(&place), client),
        (Err(failure), Arrival::Returned(_)) => refuse_return(engine, exchange, failure, client),
        (Err(failure), Arrival::Session(session)) => {
            match &engine.sessions {
                Some(sessions) if engine.refusals.ends_session(&failure) => sessions.delete(exchange),
                // The provider may have replaced the refresh token. The request is refused in any case.
                Some(sessions) => drop(sessions.save(exchange, &session)),
                None => {}
            }
            refuse(engine, exchange, failure, None, client)
        }
    }
}

/// Gives the exchange the identity, the session and the headers of admitted credentials.
fn accept(
    engine: &OpenidEngine,
    exchange: &mut Exchange<'_>,
    admission: &Admission,
    arrival: &Arrival,
    client: usize,
) -> AuthResult<Step> {
    let repeated;
    let (method, returned, place) = match arrival {
        Arrival::Presented(place) => (admission.method, None, Some(place)),
        Arrival::Returned(returned) => (admission.method, Some(returned), None),
        Arrival::Session(_) => {
            let request = RequestParameters::of(exchange);
            repeated = engine.login.as_ref().and_then(|login| login.repeated_return(&request));
            let method = if repeated.is_some() { AuthMethod::AuthorizationCode } else { AuthMethod::Session };
            (method, repeated.as_ref(), None)
        }
    };
    let second_tokens = second_tokens::find(&engine.search, exchange, admission, place, engine.hides_tokens)?;
    engine.policy.identify(exchange, &admission.identity)?;
    let started;
    let session = match (arrival, &engine.sessions) {
        (Arrival::Session(session), Some(sessions)) => Some((sessions, &**session)),
        (_, Some(sessions)) if admission.is_verifiable && engine.session_methods.contains(&method) => {
            let client_id = engine.endpoints().clients.id(client);
            started = sessions.start(
                exchange,
                method,
                client_id,
                admission.identity.user.credential().id,
                admission.tokens.clone(),
            );
            Some((sessions, &started))
        }
        _ => None,
    };
    if let Some((sessions, session)) = session {
        sessions.save(exchange, session)?;
    }
    second_tokens.iter().for_each(|place| place.hide(exchange));
    hide_credentials(engine, exchange, place);
    if !place.is_some_and(CredentialPlace::is_authorization) {
        accept_token(exchange, admission.tokens.access.as_bytes().into());
    }
    let subject = admission.identity.identifier.as_ref();
    let facts = session.map(|(sessions, session)| sessions.facts(session, subject, exchange.now_s));
    engine.upstream_headers.replace(exchange, &admission.upstream_headers, facts.as_ref());
    for (name, value) in engine.downstream_headers.lines(&admission.downstream_headers, facts.as_ref()) {
        add_response_header(exchange, name.clone(), value);
    }
    Ok(engine.login_action.step(exchange, admission, method, client, returned))
}

fn refuse_return(engine: &OpenidEngine, exchange: &mut Exchange<'_>, failure: AuthFailure, client: usize) -> Step {
    match (&engine.recovery_uri, &failure) {
        (Some(uri), AuthFailure::Invalid(reason)) => {
            log_throttled!(info, by: reason, "openid-connect: a login has failed: {reason}");
            redirect(uri)
        }
        _ => refuse(engine, exchange, failure, None, client),
    }
}

fn refuse(
    engine: &OpenidEngine,
    exchange: &mut Exchange<'_>,
    failure: AuthFailure,
    place: Option<&CredentialPlace>,
    client: usize,
) -> Step {
    if let Some(anonymous) = engine.anonymous.as_ref().filter(|_| failure.is_decided()) {
        remove_own_headers(engine, exchange);
        return continue_as_anonymous(exchange, anonymous);
    }
    // Log plugins see the request with its edits.
    hide_credentials(engine, exchange, place);
    engine.refusals.step(failure, client)
}

fn hide_credentials(engine: &OpenidEngine, exchange: &mut Exchange<'_>, place: Option<&CredentialPlace>) {
    if let Some(place) = place.filter(|_| engine.hides_tokens) {
        place.hide(exchange);
    }
    if let Some(sessions) = engine.sessions.as_ref().filter(|_| engine.hides_session) {
        sessions.hide(exchange);
    }
}

/// Prepares a request that passes without this plugin's authentication.
fn remove_own_headers(engine: &OpenidEngine, exchange: &mut Exchange<'_>) {
    remove_forged_headers(exchange);
    engine.upstream_headers.remove(exchange);
    hide_credentials(engine, exchange, None);
}

fn admitted_before(exchange: &Exchange<'_>, scope: Option<AdmissionScope>, text: &[u8]) -> Option<Rc<Admission>> {
    admissions::find(scope?, text, exchange.now_ms as f64 / 1_000.0)
}

fn remember(scope: Option<AdmissionScope>, text: &[u8], admitted: Admitted, context: &CallContext) -> Admitted {
    if let (Some(scope), Ok(admission)) = (scope, &admitted) {
        admissions::store(scope, text.into(), admission, context.clock.now_s());
    }
    admitted
}

/// Returns a step that runs `work` without the exchange, and then `resume` with its result.
fn wait<T: 'static>(
    engine: &Arc<OpenidEngine>,
    work: impl AsyncFnOnce(&Arc<OpenidEngine>) -> T + 'static,
    resume: impl FnOnce(&Arc<OpenidEngine>, &mut Exchange<'_>, T) -> Step + 'static,
) -> Step {
    let engine = Arc::clone(engine);
    Step::Wait(Box::pin(async move {
        let result = work(&engine).await;
        let resume: Resume = Box::new(move |exchange| resume(&engine, exchange, result));
        resume
    }))
}
