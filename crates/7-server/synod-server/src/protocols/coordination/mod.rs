//! Counters, IDs, leases, locks, channels and tasks as JSON over plain HTTP, for clients in any language.
//!
//! The node runs each operation on the caller's behalf, with the code that Rust programs use.
//! `docs/reference/http.md` describes the requests and responses.

mod channels;
mod counters;
mod handles;
mod ids;
mod leases;
mod locks;
mod queue_metrics;
mod queue_moves;
mod schedules;
mod tasks;
mod workers;

use std::io;

use axum::Router;
use axum::extract::Request;
use synod_client::Embedded;
use synod_client::channel::Channel;
use synod_protocol::objects::Objects;
use synod_protocol::{Context, Protocol, Service, Sockets};
use synod_tasks::Queue;

use super::http_api::Callers;
use crate::methods::{delete, get, post, put};
use handles::Handles;

pub(super) const PROTOCOL: Protocol = Protocol::new(start);

fn start(context: &Context, _: &mut Sockets) -> io::Result<Service> {
    let api = CoordinationApi {
        callers: Callers::new(context),
        objects: context.objects.clone(),
        tables: context.tables.clone(),
        queues: Handles::new(),
        channels: Handles::new(),
    };
    // A task's ID may be `take` or `claim`, so those paths have its methods too.
    let task = || get(tasks::find).merge(put(workers::end)).merge(delete(tasks::cancel));
    let routes = Router::new()
        .route("/synod/v1/ids", post(ids::next))
        .route("/synod/v1/counters/{*name}", get(counters::value).merge(post(counters::change)))
        .route("/synod/v1/leases", post(leases::grant))
        .route("/synod/v1/leases/{lease}", put(leases::renew).merge(delete(leases::revoke)))
        .route(
            "/synod/v1/locks/{*name}",
            post(locks::take).merge(put(locks::keep)).merge(delete(locks::release)),
        )
        .route("/synod/v1/channels/{name}", put(channels::create))
        .route("/synod/v1/channels/{name}/send", post(channels::send))
        .route("/synod/v1/channels/{name}/receive", post(channels::receive))
        .route("/synod/v1/channels/{name}/close", post(channels::close))
        .route("/synod/v1/tasks/{queue}", get(tasks::status).merge(post(tasks::submit)))
        .route("/synod/v1/tasks/{queue}/batch", task().merge(post(tasks::submit_batch)))
        .route("/synod/v1/tasks/{queue}/take", task().merge(post(workers::take)))
        .route("/synod/v1/tasks/{queue}/claim", task().merge(post(workers::claim)))
        .route("/synod/v1/tasks/{queue}/finish", task().merge(post(workers::finish)))
        .route("/synod/v1/tasks/{queue}/check", task().merge(post(workers::check)))
        .route("/synod/v1/tasks/{queue}/{id}", task())
        .route("/synod/v1/tasks/{queue}/{id}/heartbeat", post(workers::heartbeat))
        .route("/synod/v1/tasks/{queue}/{id}/retry", post(tasks::retry))
        .route("/synod/v1/schedules/{queue}", get(schedules::list))
        .route(
            "/synod/v1/schedules/{queue}/{id}",
            put(schedules::set).merge(delete(schedules::remove)),
        )
        .with_state(api);
    let service = Service::new(context.apis.count_http("coordination", routes, may_wait));
    Ok(queue_moves::add_to(queue_metrics::add_to(service, context), context))
}

/// Whether it acquires a lock or tasks, or uses a channel. A lock's renewal decides by its body.
fn may_wait(request: &Request) -> bool {
    let mut segments = request.uri().path().split('/').skip(3);
    request.method() == "POST"
        && match segments.next() {
            Some("locks") => true,
            Some("tasks") => matches!(segments.nth(1), Some("take" | "claim")),
            Some("channels") => matches!(segments.last(), Some("send" | "receive")),
            _ => false,
        }
}

/// What the routes share.
#[derive(Clone)]
struct CoordinationApi {
    callers: Callers,
    objects: Objects,
    tables: synod_tables::Router,
    queues: Handles<Queue<Embedded>>,
    channels: Handles<Channel<Embedded>>,
}

impl AsRef<Callers> for CoordinationApi {
    fn as_ref(&self) -> &Callers {
        &self.callers
    }
}
