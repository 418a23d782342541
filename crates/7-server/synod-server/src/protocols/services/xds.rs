//! Serves and authorizes xDS on the client port. `synod_api::xds` builds the responses.

use std::sync::Arc;

use axum::Router;
use axum::http::Extensions;
use axum::routing::post;
use futures_util::stream::{self, BoxStream, StreamExt};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use synod_api::xds::{Kind, Stream};
use synod_client::{NodeHandle, RequestError};
use synod_net::auth::logins::Logins;
use synod_net::auth::pages::authorize;
use synod_net::metrics::AddMetric;
use synod_proto::xds::{DiscoveryRequest, DiscoveryResponse};
use synod_protocol::Context;
use synod_registry::{View, keys};
use synod_state::auth::{Access, AuthRefusal, Permission};
use tokio::sync::watch;
use tonic::server::Grpc;
use tonic::{Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;

use super::routes::{NodeRoutes, OpenStream, not_served};
use crate::protocols::directory::fallen_behind;

pub(super) fn routes(context: &Context, routes: Arc<NodeRoutes>) -> Router {
    let (streams, rejections) = context.metrics.with(|registry| {
        let streams = registry.add("synod_xds_streams", "Number of open xDS client streams");
        (streams, registry.add("synod_xds_rejections", "xDS responses rejected by clients"))
    });
    let discovery = Discovery {
        node: context.node.clone(),
        view: context.services.clone(),
        tables: context.tables.clone(),
        has_leader: context.has_leader.clone(),
        logins: Logins::new(context.passwords.clone()),
        stop: context.stop.clone(),
        routes,
        streams,
        rejections,
    };
    let mut router = Router::new();
    for (method, kind) in SERVED {
        let discovery = discovery.clone();
        let service = tower::service_fn(move |request| discovery.clone().open(kind, request));
        let handler = move |request: axum::extract::Request| async move {
            let mut grpc =
                Grpc::new(ProstCodec::default()).max_decoding_message_size(MAX_REQUEST_BYTES);
            grpc.streaming(service, request).await
        };
        router = router.route(&format!("/envoy.service.{method}"), post(handler));
    }
    for (method, name) in NOT_SERVED {
        let routes = discovery.routes.clone();
        let handler = move || async move {
            routes.on_not_served(name);
            Status::unimplemented(not_served(name)).into_http::<axum::body::Body>()
        };
        router = router.route(&format!("/envoy.service.{method}"), post(handler));
    }
    router
}

#[derive(Clone)]
struct Discovery {
    node: NodeHandle,
    view: View,
    tables: synod_tables::Router,
    has_leader: watch::Receiver<bool>,
    logins: Logins,
    stop: watch::Receiver<bool>,
    routes: Arc<NodeRoutes>,
    streams: Gauge,
    rejections: Counter,
}

impl Discovery {
    /// Without `kind`, the stream is aggregated.
    async fn open(
        self,
        kind: Option<Kind>,
        request: Request<Streaming<DiscoveryRequest>>,
    ) -> Result<Response<BoxStream<'static, Result<DiscoveryResponse, Status>>>, Status> {
        // An empty catalog would take away what the client knows.
        self.view.loaded().await.map_err(|error| Status::unavailable(error.to_string()))?;
        if self.tables.is_behind().await {
            return Err(Status::unavailable(BEHIND));
        }
        let (_, extensions, requests) = request.into_parts();
        self.streams.inc();
        let stream = self.routes.open(kind.map(Stream::only).unwrap_or_default());
        let client = Client { server: self, stream, requests, unknown: Some(extensions) };
        let answers = stream::try_unfold(client, |mut client| async move {
            Ok(client.next().await?.map(|answer| (answer, client)))
        });
        Ok(Response::new(answers.boxed()))
    }
}

struct Client {
    /// From the first request on, its node is asked on the client's behalf.
    server: Discovery,
    stream: OpenStream,
    requests: Streaming<DiscoveryRequest>,
    /// Until then: what the port knows of the sender.
    unknown: Option<Extensions>,
}

impl Client {
    async fn next(&mut self) -> Result<Option<DiscoveryResponse>, Status> {
        loop {
            let (Discovery { view, node, stop, tables, has_leader, .. }, stream) =
                (&mut self.server, &self.stream);
            let stopped = async { drop(stop.wait_for(|stop| *stop).await) };
            let request = tokio::select! {
                biased;
                () = stopped => return Err(Status::unavailable("the node is stopping")),
                () = fallen_behind(tables, has_leader) => return Err(Status::unavailable(BEHIND)),
                update = view.wait_for(|all| stream.with(|own, made| own.next(all, made))) => {
                    may_read(node, &update.services).await.map_err(refusal)?;
                    return Ok(Some(update.response));
                }
                request = self.requests.message() => request?,
            };
            let Some(request) = request else { return Ok(None) };
            if let Some(extensions) = self.unknown.take() {
                let who = self.server.logins.who(&extensions, credentials(&request)).await;
                self.server.node = self.server.node.on_behalf_of(who.map_err(refusal)?);
            }
            self.server.rejections.inc_by(request.error_detail.is_some().into());
            // Who names a service is waited for by its drains.
            may_read(&self.server.node, &request.resource_names).await.map_err(refusal)?;
            let taken = self.stream.with(|stream, _| stream.on_request(request));
            taken.map_err(|error| Status::resource_exhausted(error.to_string()))?;
        }
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.server.streams.dec();
    }
}

/// A bootstrap file has no other place for them that all clients know.
fn credentials(request: &DiscoveryRequest) -> Option<(String, String)> {
    let fields = &request.node.as_ref()?.metadata.as_ref()?.fields;
    let text = |name| Some(fields.get(name)?.string_value.clone());
    text("user").zip(text("password"))
}

async fn may_read(node: &NodeHandle, services: &[String]) -> Result<(), RequestError> {
    let may = |range| authorize(node, Permission { access: Access::Read, range });
    match may(keys::all()).await {
        Err(RequestError::Forbidden(AuthRefusal::PermissionDenied)) => {}
        all => return all,
    }
    for service in services {
        may(keys::of_service(service)).await?;
    }
    Ok(())
}

fn refusal(error: RequestError) -> Status {
    let text = error.to_string();
    match error {
        RequestError::Forbidden(AuthRefusal::PermissionDenied) => Status::permission_denied(text),
        RequestError::Forbidden(_) => Status::unauthenticated(text),
        _ => Status::unavailable(text),
    }
}

const SERVED: [(&str, Option<Kind>); 3] = [
    ("discovery.v3.AggregatedDiscoveryService/StreamAggregatedResources", None),
    ("cluster.v3.ClusterDiscoveryService/StreamClusters", Some(Kind::Cluster)),
    ("endpoint.v3.EndpointDiscoveryService/StreamEndpoints", Some(Kind::Endpoints)),
];

const NOT_SERVED: [(&str, &str); 10] = [
    ("discovery.v3.AggregatedDiscoveryService/DeltaAggregatedResources", "incremental ADS"),
    ("cluster.v3.ClusterDiscoveryService/DeltaClusters", "incremental CDS"),
    ("endpoint.v3.EndpointDiscoveryService/DeltaEndpoints", "incremental EDS"),
    ("listener.v3.ListenerDiscoveryService/{method}", "LDS"),
    ("route.v3.RouteDiscoveryService/{method}", "RDS"),
    ("route.v3.ScopedRoutesDiscoveryService/{method}", "SRDS"),
    ("route.v3.VirtualHostDiscoveryService/{method}", "VHDS"),
    ("secret.v3.SecretDiscoveryService/{method}", "SDS"),
    ("runtime.v3.RuntimeDiscoveryService/{method}", "RTDS"),
    ("extension.v3.ExtensionConfigDiscoveryService/{method}", "ECDS"),
];

const BEHIND: &str = "this node is behind its cluster; use another node";
const MAX_REQUEST_BYTES: usize = 1024 * 1024;
