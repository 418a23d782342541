//! Checks a request's credentials, before its body is read. If that is not possible, it is refused.

use std::mem::take;

use bytes::Bytes;
use hyper::header::{AUTHORIZATION, HeaderName, WWW_AUTHENTICATE};
use hyper::http::response::Parts;
use hyper::{Method, StatusCode};
use synod_routing::actions::{BasicAuth, ForwardAuth, Variables};
use synod_routing::headers::{remove_all_spellings, remove_hop_by_hop};
use tokio::time::Instant;

use crate::proxy::prefetch::Prefetched;
use crate::proxy::response_body::Relay;
use crate::proxy::{Outgoing, Rejection, attempts};
use crate::secrets::check_password;

/// Returns the refusal, if any. The service gets the user's name instead of the password.
pub(super) async fn basic(
    relay: &mut Relay,
    outgoing: &mut Outgoing<'_>,
) -> Result<Option<Parts>, Rejection> {
    let Some(auth) = &outgoing.route.config.basic_auth else { return Ok(None) };
    if let Some((user, password)) = BasicAuth::credentials(&outgoing.headers)
        && check_password(&outgoing.client.state, &auth.users, user.as_bytes(), password).await?
    {
        let name = HeaderName::from_static("x-forwarded-user");
        remove_all_spellings(&mut outgoing.headers, &name);
        outgoing.headers.insert(name, user);
        outgoing.headers.remove(AUTHORIZATION);
        return Ok(None);
    }
    let mut refusal = relay.reject(Rejection::Unauthorized);
    refusal.headers.insert(WWW_AUTHENTICATE, auth.challenge());
    Ok(Some(refusal))
}

/// Returns the response of the `forward_auth` service, if there is one. A refusal's body is left in `relay`.
pub(super) async fn ask_service(
    relay: &mut Relay,
    original: &Outgoing<'_>,
    variables: &Variables<'_>,
) -> Result<Option<Parts>, Rejection> {
    let Some(auth) = &original.route.config.forward_auth else { return Ok(None) };
    let (route, (host, target)) =
        original.route.auth.as_ref().zip(auth.destination()).expect("it has been validated");
    let mut question = Outgoing {
        route,
        client: original.client,
        method: Method::GET,
        target,
        host,
        headers: ForwardAuth::question(&original.method, &original.headers, variables),
        is_idempotent: true,
        is_upgrade: false,
        hash_key: None,
        login: original.login.clone(),
        interim_receiver: None,
        expects_continue: false,
        has_waited: true,
        deferred: None,
    };
    let (is_grpc, started) = (take(&mut relay.exchange.is_grpc), Instant::now());
    let verdict = attempts::send(relay, &mut question).await.ok();
    relay.exchange.is_grpc = is_grpc;
    relay.exchange.forget_attempts();
    route.calls[0].on_call(started.elapsed());
    let Some(mut verdict) = verdict.filter(|own| (200..500).contains(&own.status.as_u16())) else {
        route.calls[0].errors.inc();
        return Err(Rejection::AuthUnavailable);
    };
    match verdict.status {
        status if status.is_success() => relay.response = Prefetched::complete(Bytes::new()),
        StatusCode::FORBIDDEN if is_grpc => return Err(Rejection::Forbidden),
        _ if is_grpc => return Err(Rejection::Unauthorized),
        _ => remove_hop_by_hop(&mut verdict.headers),
    }
    if verdict.status == StatusCode::UNAUTHORIZED
        && let Some(login) = auth.login_redirect(&original.headers, &verdict.headers, variables)?
    {
        verdict = relay.answer(login);
    }
    Ok(Some(verdict))
}
