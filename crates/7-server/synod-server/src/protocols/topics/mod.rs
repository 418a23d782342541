//! Topics as JSON over plain HTTP. Each call becomes Kafka requests to this node's broker, as the caller.

mod admin;
mod consume;
mod error;
mod produce;

use std::io;

use axum::Router;
use synod_kafka_server::TopicAccess;
use synod_protocol::{Context, Protocol, Service, Sockets};
use synod_topics::TopicClient;

use super::http_api::{Call, Callers};
use crate::methods::{delete, get, post, put};

pub(super) const PROTOCOL: Protocol = Protocol::new(start);

fn start(context: &Context, _: &mut Sockets) -> io::Result<Service> {
    // A program that leaves out the Kafka protocol serves no topics.
    let Ok(access) = context.extensions().get() else { return Ok(Service::default()) };
    let routes = Router::new()
        .route("/synod/v1/topics", get(admin::list))
        .route(
            "/synod/v1/topics/{topic}",
            get(admin::describe).merge(put(admin::create)).merge(delete(admin::delete)),
        )
        .route("/synod/v1/topics/{topic}/records", post(produce::produce))
        .route("/synod/v1/topics/{topic}/consume", post(consume::consume))
        .route(
            "/synod/v1/topics/{topic}/groups/{group}",
            get(consume::committed).merge(put(consume::commit)),
        );
    Ok(Service::new(routes.with_state(TopicApi { callers: Callers::new(context), access })))
}

#[derive(Clone)]
struct TopicApi {
    callers: Callers,
    access: TopicAccess,
}

impl TopicApi {
    fn client(&self, call: &Call) -> TopicClient {
        self.access.client(call.who.clone())
    }
}

impl AsRef<Callers> for TopicApi {
    fn as_ref(&self) -> &Callers {
        &self.callers
    }
}

/// In one request or response.
const MAX_RECORDS: usize = 10_000;
/// The requests to partitions that one call has in flight, except while it waits for records.
const MAX_CONCURRENT_REQUESTS: usize = 32;
