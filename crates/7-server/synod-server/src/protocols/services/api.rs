//! The HTTP handlers that register, drain and list instances. Health checks are set through Consul's API.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use synod_base::LeaseId;
use synod_client::{Advice, Embedded};
use synod_net::auth::AuthSnapshot;
use synod_protocol::Context;
use synod_registry::{Instance, InstanceRecord, Registry, RegistryError, keys};
use tokio::sync::watch;

use crate::methods::{delete, get, post, put};
use crate::protocols::http_api::{
    Answer, ApiError, ApiRequest, Call, Callers, Lease, Seconds, done,
};
use crate::protocols::readable::Readable;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Registration {
    host: String,
    port: u16,
    lease: Option<Lease>,
    zone: Option<String>,
    weight: Option<u16>,
    capacity: Option<u32>,
    tags: Option<Vec<String>>,
    metadata: Option<BTreeMap<String, String>>,
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields, default)]
struct Drain {
    wait: Seconds,
    reason: Option<String>,
    lease: Option<Lease>,
}

pub(super) fn routes(context: &Context) -> Router {
    let (kv, users) = (Embedded::new(context.node.clone()), context.users.clone());
    let list = move |ApiRequest(call, _): ApiRequest| list(call, kv.clone(), users.clone());
    let routes = Router::new()
        .route("/synod/v1/services", get(list))
        .route("/synod/v1/services/{service}", get(instances))
        .route("/synod/v1/services/{service}/{id}", put(register).merge(delete(deregister)))
        .route("/synod/v1/services/{service}/{id}/drain", post(drain).merge(delete(resume)))
        .with_state(Arc::new(Callers::new(context)));
    context.apis.count_http("coordination", routes, |request: &Request| request.method() == "POST")
}

/// `kv` has the node's rights.
async fn list(call: Call, kv: Embedded, users: watch::Receiver<AuthSnapshot>) -> Answer {
    let readable = Readable::part_of(&keys::all(), &users.borrow(), &call.who);
    let view = Registry::new(if readable.is_some() { &kv } else { &call.kv }).view().await?;
    let mut names = view.read(|all| Vec::from_iter(all.services().keys().cloned()));
    // The read has brought this node's users up to date.
    let readable = Readable::part_of(&keys::all(), &users.borrow(), &call.who);
    names.retain(|name| {
        readable.as_ref().is_some_and(|ranges| ranges.covers(&keys::of_service(name)))
    });
    Ok(call.respond(&json!({ "services": names })))
}

async fn instances(ApiRequest(call, _): ApiRequest) -> Answer {
    let view = Registry::new(&call.kv).view_of(call.name()).await?;
    let service = view.read(|all| all.service(call.name()));
    let instances = Vec::from_iter(service.instances.values().map(|record| describe(record)));
    Ok(call.respond(&json!({ "instances": instances })))
}

async fn register(ApiRequest(call, body): ApiRequest<Registration>) -> Answer {
    let instance = Instance {
        service: call.name().into(),
        id: call.id().into(),
        host: body.host,
        port: body.port,
        zone: body.zone.unwrap_or_default(),
        weight: body.weight.unwrap_or(1),
        capacity: body.capacity.unwrap_or(0),
        tags: body.tags.unwrap_or_default(),
        metadata: body.metadata.unwrap_or_default(),
        ..Instance::default()
    };
    let lease = body.lease.map_or(LeaseId::NONE, |lease| lease.0);
    Registry::new(&call.kv).register_with_lease(&instance, lease, None).await?;
    Ok(done())
}

async fn deregister(ApiRequest(call, _): ApiRequest) -> Answer {
    Registry::new(&call.kv).deregister(call.name(), call.id()).await?;
    Ok(done())
}

async fn drain(ApiRequest(call, body): ApiRequest<Drain>) -> Answer {
    let (registry, service, id) = (Registry::new(&call.kv), call.name(), call.id());
    let reason = body.reason.as_deref().unwrap_or("shutting down");
    match body.lease {
        None => registry.drain(service, id, reason).await?,
        Some(Lease(lease)) if registry.drain_own(service, id, lease, reason).await? => {}
        Some(_) => return Err(ApiError::lease_lost("another process has registered this ID")),
    }
    match registry.drained(service, id, body.wait.as_wait()).await {
        Err(RegistryError::Client(error)) if error.advice() != Advice::Fix => {
            Err(ApiError::from(error).into_partial())
        }
        Err(error) => Err(ApiError::from(error).into_unfinished()),
        Ok(()) => Ok(done()),
    }
}

async fn resume(ApiRequest(call, _): ApiRequest) -> Answer {
    Registry::new(&call.kv).resume(call.name(), call.id()).await?;
    Ok(done())
}

fn describe(record: &InstanceRecord) -> Value {
    let Instance { id, host, port, zone, weight, capacity, tags, metadata, .. } = &record.instance;
    json!({
        "id": id, "host": host, "port": port, "zone": zone, "weight": weight, "capacity": capacity,
        "tags": tags, "metadata": metadata, "status": record.status(), "draining": record.draining,
        "routable": record.is_routable(),
    })
}

impl From<RegistryError> for ApiError {
    fn from(error: RegistryError) -> Self {
        match error {
            RegistryError::Client(error) => ApiError::of_lease_holder(error),
            RegistryError::Invalid { .. } => ApiError::invalid(error),
            RegistryError::UnknownInstance { .. } => ApiError::not_found(error),
            RegistryError::StillInUse { .. } => ApiError::conflict("still_in_use", error),
            RegistryError::Contended { .. } => {
                ApiError::with_status(StatusCode::SERVICE_UNAVAILABLE, error)
            }
            _ => ApiError::conflict("conflict", error),
        }
    }
}
