//! Combines concurrent small writes to one partition into one call, so that the event loop's work grows with
//! the calls and not with the writes. Each write keeps its own result and its place in the order.
//!
//! A task sends what has collected until it first runs. No caller does that, because a caller that is dropped
//! would leave the outcome of the others unknown. While few writes are in flight, each is a call of its own.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_util::future::{Either, join_all};
use synod_base::{FormatVersion, GroupId, NodeId, Wire, lock};
use synod_client::NodeHandle;
use synod_request::Request;
use synod_request::groups::{Call, CallError, CallResult, LeaderCall, Outcome};
use tokio::sync::oneshot;

use super::Router;
use super::retry::call_result;
use super::upgrade::has_format;

#[derive(Debug, Default)]
pub(super) struct Combiner {
    in_flight: AtomicUsize,
    /// All members are known to understand a combined call.
    can_combine: AtomicBool,
    /// The unsent calls to each leader, in order. Calls are made under this lock, so none overtakes another.
    unsent: Mutex<BTreeMap<(NodeId, GroupId), Vec<Unsent>>>,
}

#[derive(Debug, Default)]
struct Unsent {
    commands: Vec<Bytes>,
    callers: Vec<oneshot::Sender<CallResult>>,
    size_bytes: usize,
}

/// The duty to send the calls to one leader. A runtime that ends drops it before it has run.
struct Flush {
    combiner: Arc<Combiner>,
    /// `None` once it has taken its calls.
    leader: Option<(NodeId, GroupId)>,
}

impl Drop for Flush {
    fn drop(&mut self) {
        if let Some(leader) = self.leader {
            lock(&self.combiner.unsent).remove(&leader);
        }
    }
}

/// Counts a write as in flight until it is dropped.
struct InFlight(Arc<Combiner>);

impl Drop for InFlight {
    fn drop(&mut self) {
        self.0.in_flight.fetch_sub(1, Relaxed);
    }
}

impl Router {
    /// Sends a command to one node, after those of earlier calls. Its result must be small, and not deferred.
    pub(super) fn send_write(
        &self,
        node: NodeId,
        group: GroupId,
        command: Bytes,
    ) -> impl Future<Output = CallResult> + use<> {
        let is_busy = self.combiner.in_flight.fetch_add(1, Relaxed) >= MIN_IN_FLIGHT;
        let (in_flight, handle) = (InFlight(self.combiner.clone()), self.kv.node());
        let mut unsent = lock(&self.combiner.unsent);
        let is_first = !unsent.contains_key(&(node, group));
        let reply = if is_first && !(is_busy && command.len() <= MAX_BYTES / 4) {
            Either::Left(send(handle, node, group, LeaderCall::Write(command)))
        } else {
            let (caller, result) = oneshot::channel();
            add(unsent.entry((node, group)).or_default(), command, caller);
            drop(unsent);
            if is_first {
                let flush = Flush { combiner: self.combiner.clone(), leader: Some((node, group)) };
                tokio::spawn(flush.run(handle.clone(), node, group));
            }
            Either::Right(async { result.await.unwrap_or(Err(CallError::Unknown)) })
        };
        async move {
            let _in_flight = in_flight;
            reply.await
        }
    }
}

impl Flush {
    async fn run(mut self, handle: NodeHandle, node: NodeId, group: GroupId) {
        let can_combine =
            self.combiner.can_combine.load(Relaxed) || has_format(&handle, FormatVersion::V6).await;
        self.combiner.can_combine.store(can_combine, Relaxed);
        let start = |Unsent { mut commands, callers, .. }| {
            let call = match commands.len() {
                1 => LeaderCall::Write(commands.swap_remove(0)),
                _ => LeaderCall::Writes(commands),
            };
            let reply = send(&handle, node, group, call);
            async { distribute(reply.await, callers) }
        };
        let replies = {
            let mut unsent = lock(&self.combiner.unsent);
            self.leader = None;
            let calls = unsent.remove(&(node, group)).unwrap_or_default().into_iter();
            match can_combine {
                true => Vec::from_iter(calls.map(start)),
                false => Vec::from_iter(calls.flat_map(Unsent::separate).map(start)),
            }
        };
        join_all(replies).await;
    }
}

impl Unsent {
    fn separate(self) -> impl Iterator<Item = Unsent> {
        self.commands.into_iter().zip(self.callers).map(|(command, caller)| Unsent {
            size_bytes: command.len(),
            commands: vec![command],
            callers: vec![caller],
        })
    }
}

fn add(calls: &mut Vec<Unsent>, command: Bytes, caller: oneshot::Sender<CallResult>) {
    if calls.last().is_none_or(|last| last.size_bytes + command.len() > MAX_BYTES) {
        calls.push(Unsent::default());
    }
    let last = calls.last_mut().expect("there is one now");
    last.size_bytes += command.len();
    last.commands.push(command);
    last.callers.push(caller);
}

fn send(
    handle: &NodeHandle,
    node: NodeId,
    group: GroupId,
    call: LeaderCall,
) -> impl Future<Output = CallResult> + use<> {
    let reply = handle.begin(Request::Groups { node, call: Call::Leader { group, call } });
    async { call_result(reply.await) }
}

fn distribute(result: CallResult, callers: Vec<oneshot::Sender<CallResult>>) {
    let results = match result {
        Ok(Outcome::Answer(all)) if callers.len() > 1 => Vec::from_bytes(all).unwrap_or_default(),
        other => vec![other; callers.len()],
    };
    // A caller without a result finds its channel closed. One that has gone needs no result.
    callers.into_iter().zip(results).for_each(|(caller, result)| drop(caller.send(result)));
}

/// Fewer writes would rarely share a call, and would only wait for the task.
const MIN_IN_FLIGHT: usize = 3;

/// The size of a combined call.
const MAX_BYTES: usize = 64 * 1024;
