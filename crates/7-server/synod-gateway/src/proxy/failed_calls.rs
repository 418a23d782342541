//! The requests that a gateway has given up on, so that it does not retry those that caused them.
//!
//! Services pass on no header that links their calls to a request. A call counts as part of an attempt if it
//! came from the instance's address, took another route, and began and failed during the attempt.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Mutex;

use synod_base::lock;
use tokio::time::Instant;

/// The most recent ones.
#[derive(Default)]
pub(crate) struct FailedCalls(Mutex<VecDeque<Call>>);

struct Call {
    client: IpAddr,
    route: String,
    started: Instant,
}

impl FailedCalls {
    pub(super) fn record(&self, client: IpAddr, route: &str, started: Instant) {
        let mut calls = lock(&self.0);
        calls.truncate(MAX_CALLS - 1);
        calls.push_front(Call { client: client.to_canonical(), route: route.to_owned(), started });
    }

    /// Whether one was part of an attempt that has just failed. An instance that is known only by its name
    /// may have any address.
    pub(super) fn explain(&self, instance: Option<IpAddr>, route: &str, started: Instant) -> bool {
        lock(&self.0).iter().any(|call| {
            call.started >= started
                && call.route != route
                && instance.is_none_or(|ip| ip == call.client)
        })
    }
}

const MAX_CALLS: usize = 1_024;
