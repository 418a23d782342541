//! The service behind every HTTP connection: validates a request, finds its route, applies the rate
//! limit, and turns the outcome into a response.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body::Body;
use hyper::body::Incoming;
use hyper::header::{CONNECTION, CONTENT_LENGTH, HOST, HeaderValue, UPGRADE};
use hyper::http::{request, response};
use hyper::{Method, Request, Response, StatusCode, Uri, Version};
use synod_base::grpc_timeout;
use synod_routing::headers;
use synod_routing::table::{Listener, normalize_host, normalize_path, resolve_dots};

use super::exchange::Exchange;
use super::limits::MAX_TARGET_BYTES;
use super::memory::BodyMemory;
use super::outgoing::Outgoing;
use super::prefetch::Prefetched;
use super::rejection::Rejection;
use super::request_body::RequestBody;
use super::response_body::{Relay, ResponseBody};
use super::upgrade::Handshake;
use super::{actions, attempts, grpc};
use crate::acme::Acme;
use crate::downstream::Client;
use crate::mesh::UNSENT;
use crate::routes::{LiveRoute, LiveRoutes};
use crate::state::Phase;

#[derive(Clone)]
pub(crate) struct Proxy(pub Arc<Client>);

impl hyper::service::Service<Request<Incoming>> for Proxy {
    type Response = Response<ResponseBody>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn call(&self, request: Request<Incoming>) -> Self::Future {
        let (mut request, body) = request.into_parts();
        let mut relay = Relay::new(Exchange::new(self.0.clone(), Some(&request)));
        Box::pin(async move {
            let (version, is_head) = (request.version, request.method == Method::HEAD);
            let is_in_mesh = relay.exchange.client.state.sidecar.is_some();
            let handshake = Handshake::take(&mut request, is_in_mesh);
            let response = match forward(&mut relay, &mut request, body, handshake.as_ref()).await {
                Ok(response) => response,
                Err(rejection) => relay.reject(rejection),
            };
            if is_head {
                relay.response = Prefetched::complete(Bytes::new());
            }
            relay.exchange.on_response(response.status.as_u16());
            Ok(match handshake.filter(|_| response.status == StatusCode::SWITCHING_PROTOCOLS) {
                Some(handshake) => handshake.accept(response, relay),
                None => respond(response, relay, version),
            })
        })
    }
}

async fn forward(
    relay: &mut Relay,
    request: &mut request::Parts,
    body: Incoming,
    handshake: Option<&Handshake>,
) -> Result<response::Parts, Rejection> {
    if let Some(acme) = &relay.exchange.client.state.acme
        && let Some(token) = Acme::token_in(request.uri.path())
        && relay.exchange.has_valid_framing
        && let Some(answer) = Box::pin(acme.key_authorization(token)).await
    {
        return Ok(relay.answer(Response::new(answer)));
    }
    let exchange = &mut relay.exchange;
    complete_target(request, &exchange.client);
    let (route, host) = admit(exchange, request)?;
    let client = exchange.client.clone();
    if route.has_actions {
        return Ok(Box::pin(actions::run(relay, request, body, handshake, &route, host)).await);
    }
    check_client(&route, &client, request)?;
    let mut outgoing = Outgoing::new(request, host, &route, &client, exchange)?;
    call_service(relay, &mut outgoing, request.version, body, handshake).await
}

pub(super) async fn call_service(
    relay: &mut Relay,
    outgoing: &mut Outgoing<'_>,
    version: Version,
    body: Incoming,
    handshake: Option<&Handshake>,
) -> Result<response::Parts, Rejection> {
    let exchange = &mut relay.exchange;
    if let Some(handshake) = handshake {
        handshake.prepare(outgoing);
    }
    if !body.is_end_stream() {
        relay.request = RequestBody::read(body, version, outgoing, exchange).await?;
        outgoing.has_waited = true;
    }
    if exchange.is_grpc {
        let timeout = outgoing.headers.get(grpc::TIMEOUT);
        let timeout = timeout.and_then(|value| grpc_timeout::read(value.as_bytes()));
        exchange.deadline = timeout.and_then(|timeout| exchange.started.checked_add(timeout));
    } else {
        outgoing.set_length(&relay.request);
    }
    let mut response = attempts::send(relay, outgoing).await?;
    if handshake.is_none() && !relay.response.is_complete() {
        let length = attempts::number(&response.headers, CONTENT_LENGTH.as_str());
        let memory = BodyMemory::charge(
            relay.exchange.client.state.memory.as_ref(),
            length,
            response.version,
        );
        // The response to a request that has changed something must not be lost.
        memory
            .as_ref()
            .filter(|_| outgoing.method.is_safe())
            .map_or(Ok(()), BodyMemory::check_limit)?;
        relay.response_memory = memory;
    }
    let is_valid = match handshake {
        Some(handshake) => handshake.can_relay(response.status),
        None => !response.status.is_informational(),
    };
    if response.version != Version::HTTP_2 {
        remove_hop_by_hop(&mut response);
    }
    if response.status == StatusCode::NO_CONTENT {
        response.headers.remove(CONTENT_LENGTH);
    }
    if is_valid { Ok(response) } else { Err(Rejection::UpstreamFailed) }
}

/// A 101 or 426 must name its protocols.
fn remove_hop_by_hop(response: &mut response::Parts) {
    let mut upgrade = None;
    if matches!(response.status.as_u16(), 101 | 426) {
        headers::join(&mut response.headers, UPGRADE, b", ");
        upgrade = response.headers.remove(UPGRADE);
    }
    headers::remove_hop_by_hop(&mut response.headers);
    if let Some(upgrade) = upgrade {
        response.headers.insert(UPGRADE, upgrade);
        response.headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    }
}

/// Supplies the host that HTTP/1.0 may omit, and resolves dots, so that route and service see one path.
fn complete_target(request: &mut request::Parts, client: &Client) {
    if request.version == Version::HTTP_10
        && request.uri.authority().is_none()
        && let Ok(address) = HeaderValue::try_from(client.local.to_string())
    {
        request.headers.entry(HOST).or_insert(address);
    }
    if client.state.sidecar.is_none()
        && let Some(mut target) = resolve_dots(request.uri.path())
    {
        target.extend(request.uri.query().into_iter().flat_map(|query| ["?", query]));
        let mut parts = request.uri.clone().into_parts();
        parts.path_and_query = Some(target.try_into().expect("it has only lost segments"));
        request.uri = Uri::from_parts(parts).expect("only its path has changed");
    }
}

/// Returns the request's route and host.
fn admit(
    exchange: &mut Exchange,
    request: &mut request::Parts,
) -> Result<(Arc<LiveRoute>, HeaderValue), Rejection> {
    if !exchange.has_valid_framing {
        return Err(Rejection::Malformed("use one Content-Length, or Transfer-Encoding: chunked"));
    }
    if request.method == Method::CONNECT {
        return Err(Rejection::UnsupportedConnect);
    }
    let target = request.uri.path_and_query().ok_or(Rejection::Malformed("the path is missing"))?;
    if target.as_str().len() > MAX_TARGET_BYTES {
        return Err(Rejection::TargetTooLong);
    }
    if !exchange.is_plain && headers::is_looping(&request.headers) {
        return Err(Rejection::Loop);
    }
    let host =
        headers::host(request).ok_or(Rejection::Malformed("send exactly one valid Host header"))?;
    let (client, name) = (&exchange.client, normalize_host(host.to_str().unwrap_or_default()));
    let route = match &client.state.sidecar {
        Some(sidecar) => sidecar.admit(client, &name)?,
        None => find_route(client, &name, request)?,
    };
    exchange.route = Some(route.clone());
    let config = &route.config;
    client.activity().allow_silence(config.idle_timeout.max(config.response_timeout(false)));
    Ok((route, host))
}

/// Only a gateway has rules on paths, so a mesh proxy leaves the path to the service.
fn find_route(
    client: &Client,
    host: &str,
    request: &mut request::Parts,
) -> Result<Arc<LiveRoute>, Rejection> {
    let target = request.uri.path_and_query().expect("`admit` has checked it");
    let path = normalize_path(target.path()).ok_or(Rejection::Malformed(
        "the path leaves the root, or has a disguised . or .. segment",
    ))?;
    let listener =
        Listener { scheme: client.peer.scheme(&request.headers), port: client.local.port() };
    let mut route = LiveRoutes::find(&client.state, listener, host, &path, request)?;
    // A directory must not give away an index that another route protects.
    if let Some(files) = &route.config.files
        && path.ends_with('/')
        && let index = format!("{path}{}", files.index())
        && let routes = client.state.routes()
        && let Some(other) = routes.find_explicit(listener, host, &index, request)
        && other.config.restricts_clients()
        && routes.precedes(&other, &route)
    {
        request.uri = files.index_target(target).ok_or(Rejection::TargetTooLong)?.into();
        route = other;
    }
    Ok(route)
}

/// Applies the address lists first, so that a client that they exclude cannot use up the rate limit.
pub(super) fn check_client(
    route: &LiveRoute,
    client: &Client,
    request: &request::Parts,
) -> Result<(), Rejection> {
    let trusted = &client.state.options.trusted_proxies;
    if !route.config.admits(client.peer.client_ip(&request.headers, trusted)) {
        return Err(Rejection::Forbidden);
    }
    if let (Some(limit), Some(options)) = (&route.limit, &route.config.rate_limit) {
        let key = options.by.as_ref().and_then(|key| client.key_of(key, request));
        limit.admit(&key.unwrap_or_default())?;
    }
    Ok(())
}

fn respond(
    mut response: response::Parts,
    mut relay: Box<Relay>,
    version: Version,
) -> Response<ResponseBody> {
    let exchange = &mut relay.exchange;
    if exchange.is_grpc {
        exchange.grpc_status = grpc::status(&response.headers);
    }
    if exchange.client.caller.get().is_some() {
        match exchange.rejection {
            Some(Rejection::Unreachable) => response.headers.insert(UNSENT, 1.into()),
            _ => response.headers.remove(UNSENT),
        };
    }
    attempts::forbid_further_retries(exchange, &mut response);
    response.version = version;
    if version != Version::HTTP_2
        && (exchange.rejection.is_some_and(Rejection::closes_connection)
            || exchange.client.should_reconnect()
            || exchange.client.state.phase() > Phase::Serving)
    {
        response.headers.insert(CONNECTION, HeaderValue::from_static("close"));
    }
    Response::from_parts(response, ResponseBody::new(relay, version))
}
