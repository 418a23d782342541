//! The remote client against mock nodes with scripted responses.

mod failover;
mod node;
mod pings;
mod watching;

use synod_request::kv::{KeyRange, PutRequest};

use super::{Remote, RemoteOptions};
use crate::kv::Kv;
use node::Node;

fn client(nodes: &[&Node]) -> Remote {
    let endpoints: Vec<&str> = nodes.iter().map(|node| node.address.as_str()).collect();
    Remote::new(&endpoints, RemoteOptions::default()).unwrap()
}

fn put() -> PutRequest {
    PutRequest { key: "k".into(), value: "v".into(), ..PutRequest::default() }
}
