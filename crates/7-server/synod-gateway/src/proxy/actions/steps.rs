//! Runs a route's actions: guards, changes to the request, the answer, and changes to any response.

use hyper::Method;
use hyper::body::Incoming;
use hyper::header::{HOST, HeaderValue, ORIGIN, SET_COOKIE};
use hyper::http::{request, response};
use synod_routing::actions::{Variables, add_prefix_to_location, compression, redirect_to_https};
use synod_routing::headers::remove_all_spellings;
use synod_routing::route::Scheme;

use super::{auth, error_pages, files, gzip};
use crate::proxy::response_body::Relay;
use crate::proxy::service::{call_service, check_client};
use crate::proxy::upgrade::Handshake;
use crate::proxy::{Outgoing, Rejection};
use crate::routes::LiveRoute;
use crate::secrets;

struct Steps<'a> {
    route: &'a LiveRoute,
    host: &'a HeaderValue,
    handshake: Option<&'a Handshake>,
    variables: Variables<'a>,
    /// From an authentication service that has renewed a session.
    cookies: Vec<HeaderValue>,
}

pub(in crate::proxy) async fn run(
    relay: &mut Relay,
    request: &mut request::Parts,
    body: Incoming,
    handshake: Option<&Handshake>,
    route: &LiveRoute,
    host: HeaderValue,
) -> response::Parts {
    let (client, config) = (relay.exchange.client.clone(), &*route.config);
    let target = request.uri.path_and_query().expect("it has been routed by its path").clone();
    let variables = Variables {
        scheme: client.peer.scheme(&request.headers),
        host: host.to_str().unwrap_or_default(),
        target: &target,
        client: client.peer.client_address(&request.headers, &client.state.options.trusted_proxies),
        request_id: relay.exchange.request_id(),
        pattern: config.path_regex.as_ref(),
        secret: &|name| secrets::get(&client.state, name),
    };
    let origin = request.headers.get(ORIGIN).cloned();
    let accepts_gzip =
        request.method != Method::HEAD && compression::accepts_gzip(&request.headers);
    let mut steps = Steps { route, host: &host, handshake, variables, cookies: Vec::new() };
    let mut response = match steps.answer(relay, request, body).await {
        Ok(response) if handshake.is_none_or(|own| own.can_relay(response.status)) => response,
        Ok(_) => relay.reject(Rejection::UnsupportedConnect),
        Err(rejection) => relay.reject(rejection),
    };
    error_pages::replace(relay, &mut response, config).await;
    for cookie in steps.cookies {
        response.headers.append(SET_COOKIE, cookie);
    }
    if let Err(error) = config.response_headers.apply(&mut response.headers, &steps.variables) {
        response = relay.reject(error.into());
    }
    if let Some(cors) = &config.cors {
        cors.apply(origin.as_ref(), &mut response.headers);
    }
    if config.compress {
        gzip::compress(relay, &mut response, accepts_gzip);
    }
    response
}

impl Steps<'_> {
    async fn answer(
        &mut self,
        relay: &mut Relay,
        request: &mut request::Parts,
        body: Incoming,
    ) -> Result<response::Parts, Rejection> {
        let (client, config, variables) =
            (relay.exchange.client.clone(), &*self.route.config, &self.variables);
        check_client(self.route, &client, request)?;
        if config.redirect_to_https && variables.scheme == Scheme::Http {
            return Ok(relay.answer(redirect_to_https(&request.method, variables)));
        }
        // Browsers send no credentials with a preflight.
        if let Some(response) = config.cors.as_ref().and_then(|cors| cors.preflight(request)) {
            return Ok(relay.answer(response));
        }
        if config.secrets().next().is_some() {
            secrets::wait_until_open(&client.state).await;
        }
        // From here on, the client's `Connection` header cannot remove anything.
        let mut outgoing =
            Outgoing::new(request, self.host.clone(), self.route, &client, &relay.exchange)?;
        if let Some(refusal) = auth::basic(relay, &mut outgoing).await? {
            return Ok(refusal);
        }
        if let Some(verdict) = auth::ask_service(relay, &outgoing, variables).await? {
            if !verdict.status.is_success() {
                return Ok(verdict);
            }
            self.cookies.extend(verdict.headers.get_all(SET_COOKIE).iter().cloned());
            for name in config.forward_auth.iter().flat_map(|auth| &auth.copy_headers) {
                remove_all_spellings(&mut outgoing.headers, &name.0);
                for value in verdict.headers.get_all(&name.0) {
                    outgoing.headers.append(&name.0, value.clone());
                }
            }
        }
        if let Some(template) = &config.rewrite {
            outgoing.target = template.target(variables)?;
        }
        config.request_headers.apply(&mut outgoing.headers, variables)?;
        if let Some(host) = outgoing.headers.remove(HOST) {
            outgoing.host = host;
        }
        match (&config.redirect, &config.respond, &config.files) {
            (Some(redirect), ..) => Ok(relay.answer(redirect.response(variables)?)),
            (_, Some(fixed), _) => Ok(relay.answer(fixed.response())),
            (.., Some(directory)) => {
                files::serve(relay, &outgoing, directory, variables.target).await
            }
            _ => {
                let mut response =
                    call_service(relay, &mut outgoing, request.version, body, self.handshake)
                        .await?;
                if config.prefix_redirects {
                    add_prefix_to_location(
                        &mut response.headers,
                        config,
                        &outgoing.headers,
                        variables.host,
                        outgoing.host.to_str().unwrap_or_default(),
                    );
                }
                Ok(response)
            }
        }
    }
}
