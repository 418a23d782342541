//! The WebSocket handshake, from HTTP/1.1 (RFC 6455) or HTTP/2 (RFC 8441). The service always gets HTTP/1.1.
//!
//! A gateway passes on no other upgrade. A mesh proxy does, except for those such as `h2c`, which would let a
//! client send requests with a `Synod-Caller` of its choice.

use hyper::ext::Protocol;
use hyper::header::{
    CONNECTION, CONTENT_LENGTH, HeaderValue, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, UPGRADE,
};
use hyper::http::{request, response};
use hyper::upgrade::OnUpgrade;
use hyper::{HeaderMap, Method, Response, StatusCode, Version};
use hyper_util::rt::TokioIo;
use synod_routing::headers::{self, has_token};
use tokio::io::{AsyncReadExt, join, split};

use super::outgoing::Outgoing;
use super::response_body::{Relay, ResponseBody};
use super::tunnel;
use crate::upstream::UpstreamBody;

pub(super) struct Handshake {
    client: OnUpgrade,
    is_http2: bool,
    /// The value of `Upgrade` for the service.
    protocols: HeaderValue,
}

impl Handshake {
    /// `None` unless the request asks for an upgrade that is passed on. An extended CONNECT becomes a GET.
    pub fn take(request: &mut request::Parts, is_in_mesh: bool) -> Option<Handshake> {
        let client = request.extensions.remove()?;
        let is_http2 = request.version == Version::HTTP_2;
        let is_websocket = match is_http2 {
            true => request.extensions.get::<Protocol>()?.as_str() == "websocket",
            false => {
                request.method == Method::GET
                    && has_token(&request.headers, CONNECTION, "upgrade")
                    && has_token(&request.headers, UPGRADE, "websocket")
            }
        };
        if is_websocket {
            request.method = Method::GET;
            return Some(Handshake {
                client,
                is_http2,
                protocols: HeaderValue::from_static("websocket"),
            });
        }
        if !is_in_mesh
            || !has_token(&request.headers, CONNECTION, "upgrade")
            || headers::upgrades_to_http(&request.headers)
        {
            return None;
        }
        headers::join(&mut request.headers, UPGRADE, b", ");
        Some(Handshake { client, is_http2, protocols: request.headers.get(UPGRADE)?.clone() })
    }

    pub fn prepare(&self, outgoing: &mut Outgoing<'_>) {
        outgoing.is_upgrade = true;
        add_upgrade(&mut outgoing.headers, self.protocols.clone());
        if self.is_http2 {
            // 16 random bytes in Base64.
            let key: String =
                (0..21).map(|_| fastrand::alphanumeric()).chain("A==".chars()).collect();
            outgoing.headers.insert(SEC_WEBSOCKET_KEY, key.try_into().expect("it is ASCII"));
        }
    }

    /// An HTTP/2 client would take any 2xx for an open WebSocket.
    pub fn can_relay(&self, status: StatusCode) -> bool {
        !(self.is_http2 && status.is_success())
    }

    /// Starts the tunnel after the service's `101`.
    pub fn accept(
        self,
        mut response: response::Parts,
        mut relay: Box<Relay>,
    ) -> Response<ResponseBody> {
        response.headers.remove(CONTENT_LENGTH);
        response.headers.remove(CONNECTION);
        let is_websocket = self.protocols == "websocket";
        let chosen = response.headers.remove(UPGRADE).filter(|_| !is_websocket);
        if self.is_http2 {
            response.status = StatusCode::OK;
            response.headers.remove(SEC_WEBSOCKET_ACCEPT);
        } else {
            add_upgrade(&mut response.headers, chosen.unwrap_or_else(|| self.protocols.clone()));
            relay.exchange.client.activity().scanner = None;
        }
        tokio::spawn(async move {
            let Some(UpstreamBody::Http1(transfer)) = &mut relay.response.rest else { return };
            if let (Some((service, first_bytes)), Ok(client)) =
                (transfer.upgrade(), self.client.await)
            {
                let (reader, writer) = split(service);
                let service = join(first_bytes.as_ref().chain(reader), writer);
                tunnel::relay(TokioIo::new(client), service, &mut relay.exchange, is_websocket)
                    .await;
            }
            // Until here, drains wait for the tunnel.
            drop(relay);
        });
        Response::from_parts(response, ResponseBody::TUNNEL)
    }
}

fn add_upgrade(headers: &mut HeaderMap, protocols: HeaderValue) {
    headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(UPGRADE, protocols);
}
