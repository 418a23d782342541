//! A request's head as the service gets it. It is written anew from the parsed parts for each attempt.

use std::mem::take;
use std::sync::Arc;

use hyper::header::{CONNECTION, CONTENT_LENGTH, COOKIE, EXPECT, HOST, HeaderValue, TE};
use hyper::http::request::Parts;
use hyper::http::uri::PathAndQuery;
use hyper::{HeaderMap, Method, Uri, Version};
use synod_routing::headers::X_REQUEST_ID;
use synod_routing::route::Route;
use synod_routing::trace::request_id_digits;
use synod_routing::{headers, table};
use synod_rpc::shared::MAX_BUFFERED_BYTES;

use super::attempts::number;
use super::exchange::{Exchange, id_value};
use super::rejection::Rejection;
use super::request_body::RequestBody;
use crate::downstream::Client;
use crate::routes::LiveRoute;
use crate::upstream::Login;

pub(crate) struct Outgoing<'a> {
    pub route: &'a LiveRoute,
    pub client: &'a Client,
    pub method: Method,
    pub target: PathAndQuery,
    pub host: HeaderValue,
    /// Without `Host`.
    pub headers: HeaderMap,
    pub is_idempotent: bool,
    pub is_upgrade: bool,
    pub hash_key: Option<Vec<u8>>,
    pub login: Option<Login>,
    /// The client, if it can receive interim responses.
    pub interim_receiver: Option<&'a Client>,
    /// The instance decides whether the client sends its body.
    pub expects_continue: bool,
    /// Time may have passed since the request arrived.
    pub has_waited: bool,
    /// The client's version and the request ID, if `headers` lack the gateway's own. Most requests go out as
    /// HTTP/1, where writing these costs much less than inserting them first.
    pub(super) deferred: Option<(Version, u128)>,
}

impl<'a> Outgoing<'a> {
    pub(super) fn new(
        request: &mut Parts,
        host: HeaderValue,
        route: &'a LiveRoute,
        client: &'a Arc<Client>,
        exchange: &Exchange,
    ) -> Result<Self, Rejection> {
        let hash_key = route.config.hash_by.as_ref().and_then(|key| client.key_of(key, request));
        if request.version == Version::HTTP_2 {
            headers::join(&mut request.headers, COOKIE, b"; ");
        }
        request.headers.remove(HOST);
        // Within the mesh, a service sees the forwarding headers that its caller has sent.
        let is_gateway = client.state.sidecar.is_none();
        let is_plain = exchange.is_plain && !route.has_actions && is_gateway;
        let mut expects_continue = false;
        if is_plain {
            request.headers.remove(CONNECTION);
        } else if exchange.is_plain && !is_gateway {
            request.headers.remove(CONNECTION);
            request.headers.insert(X_REQUEST_ID, exchange.request_id());
        } else {
            // hyper sends `100 Continue` when the body is read.
            expects_continue = request.headers.remove(EXPECT).is_some_and(|value| {
                value.as_bytes().eq_ignore_ascii_case(b"100-continue")
                    && !route.config.buffer_requests
                    && number(&request.headers, CONTENT_LENGTH.as_str())
                        > Some(MAX_BUFFERED_BYTES as u64)
            });
            let accepts_trailers = headers::has_token(&request.headers, TE, "trailers");
            headers::remove_hop_by_hop(&mut request.headers);
            if is_gateway {
                client.peer.add_forwarding_headers(&mut request.headers, request.version, &host);
            }
            request.headers.insert(X_REQUEST_ID, exchange.request_id());
            if accepts_trailers {
                request.headers.insert(TE, const { HeaderValue::from_static("trailers") });
            }
        }
        headers::add_forwarded_prefix(&mut request.headers, &route.config);
        if let Some(span) = &exchange.span {
            request
                .headers
                .insert("traceparent", span.context.to_string().try_into().expect("it is ASCII"));
            if span.parent_id.is_none() {
                request.headers.remove("tracestate");
            }
        }
        if let Some(caller) = client.caller.get() {
            caller.add_header(&mut request.headers);
        }
        Ok(Outgoing {
            is_idempotent: headers::is_idempotent(&route.config, request),
            is_upgrade: false,
            login: Login::of(client, request),
            target: target(take(&mut request.uri), &route.config)
                .ok_or(Rejection::Malformed("the path is invalid"))?,
            method: take(&mut request.method),
            headers: take(&mut request.headers),
            route,
            host,
            hash_key,
            interim_receiver: (request.version == Version::HTTP_11).then_some(&**client),
            client,
            has_waited: route.has_actions,
            deferred: is_plain.then_some((request.version, exchange.new_id)),
            expects_continue,
        })
    }

    /// Writes, as HTTP/1, those that are not in `headers`.
    pub fn write_deferred_headers(&self, output: &mut Vec<u8>) {
        if let Some((version, id)) = self.deferred {
            self.client.peer.write_forwarding_headers(output, version, &self.host);
            output.extend_from_slice(b"x-request-id: ");
            output.extend_from_slice(&request_id_digits(id));
            output.extend_from_slice(b"\r\n");
        }
    }

    /// `headers` and the deferred ones.
    pub fn all_headers(&self) -> HeaderMap {
        let Some((version, id)) = self.deferred else { return self.headers.clone() };
        let mut all = HeaderMap::with_capacity(self.headers.len() + DEFERRED_HEADERS);
        self.client.peer.add_forwarding_headers(&mut all, version, &self.host);
        all.insert(X_REQUEST_ID, id_value(id));
        for (name, value) in &self.headers {
            all.append(name, value.clone());
        }
        all
    }

    /// States the length of a complete body, for services that do not accept chunked requests.
    pub(super) fn set_length(&mut self, body: &RequestBody) {
        let expects_body = matches!(self.method, Method::POST | Method::PUT | Method::PATCH);
        if let RequestBody::Complete(bytes) = body
            && (expects_body || !bytes.is_empty())
        {
            self.headers.insert(CONTENT_LENGTH, bytes.len().into());
        } else if let Some(length) = body.progress().and_then(|upload| upload.buffered_bytes) {
            self.headers.insert(CONTENT_LENGTH, length.into());
        }
    }
}

fn target(uri: Uri, route: &Route) -> Option<PathAndQuery> {
    if !route.strip_prefix && !uri.path_and_query()?.as_str().starts_with('?') {
        return uri.into_parts().path_and_query;
    }
    let mut target = table::strip_prefix(route, uri.path());
    target.extend(uri.query().into_iter().flat_map(|query| ["?", query]));
    target.try_into().ok()
}

const DEFERRED_HEADERS: usize = 5;
