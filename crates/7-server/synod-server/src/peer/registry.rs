//! Reads the service registry and the gateway's routes through a peer, for a node that is behind.
//!
//! The peer accepts the hello, and sends a frame with the revision and the number of keys, and then a frame
//! for each key. If it cannot read linearizably, it closes the connection.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use synod_base::limits::MAX_PEER_FRAME_BYTES;
use synod_base::{DecodeError, Decoder, Encoder, LeaseId, Revision};
use synod_client::{Consistency, Embedded, Kv};
use synod_node::Member;
use synod_request::kv::{KeyValue, RangeRequest};
use synod_routing::store::CurrentRoutes;
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;

use super::dialer::Dialer;
use super::frame::{FrameReader, put_frame};
use super::hello::{Hello, HelloAnswer, Local};

/// `None` if the member is down, is not current itself, or runs release 761868b.
pub(crate) async fn fetch_registry(
    dialer: &Dialer,
    local: Local,
    member: &Member,
) -> Option<(Revision, Vec<KeyValue>)> {
    let fetch = async {
        let mut stream = dialer.dial(&dialer.address(member.peer_urls.first()?)).await.ok()?;
        let mut hello = BytesMut::new();
        put_frame(&mut hello, &Hello::Registry { cluster: local.cluster, to: member.id }.encode());
        stream.write_all(&hello).await.ok()?;
        stream.flush().await.ok()?;
        let mut reader = FrameReader::new(stream, MAX_PEER_FRAME_BYTES);
        if HelloAnswer::decode(reader.next().await.ok()??).ok()? != HelloAnswer::Welcome {
            return None;
        }
        let mut head = Decoder::new(reader.next().await.ok()??);
        let (revision, mut keys) = (Revision(head.var_i64("revision").ok()?), Vec::new());
        for _ in 0..head.var("key count").ok()? {
            keys.push(decode_key(reader.next().await.ok()??).ok()?);
        }
        Some((revision, keys))
    };
    timeout(FETCH_TIMEOUT, fetch).await.ok()?
}

/// The frames that follow the response to the hello.
pub(super) async fn encode_registry(kv: &Embedded) -> Option<BytesMut> {
    let read = |range, revision| {
        let request = RangeRequest { range, revision, ..RangeRequest::default() };
        kv.range(request, Consistency::Linearizable)
    };
    let (header, routes) = read(CurrentRoutes::range(), Revision(0)).await.ok()?;
    let (_, services) = read(synod_registry::keys::all(), header.revision).await.ok()?;
    let (mut frames, mut head) = (BytesMut::new(), Encoder::new());
    head.var_i64(header.revision.0).var((routes.kvs.len() + services.kvs.len()) as u64);
    put_frame(&mut frames, &head.into_bytes());
    for key in routes.kvs.iter().chain(&services.kvs) {
        let mut out = Encoder::new();
        out.bytes(&key.key).var_i64(key.create_revision.0).var_i64(key.mod_revision.0);
        out.var_i64(key.version).var_i64(key.lease.0).raw(&key.value);
        put_frame(&mut frames, &out.into_bytes());
    }
    Some(frames)
}

fn decode_key(frame: Bytes) -> Result<KeyValue, DecodeError> {
    let mut input = Decoder::new(frame);
    Ok(KeyValue {
        key: input.bytes("key")?,
        create_revision: Revision(input.var_i64("create revision")?),
        mod_revision: Revision(input.var_i64("mod revision")?),
        version: input.var_i64("version")?,
        lease: LeaseId(input.var_i64("lease")?),
        value: input.rest(),
    })
}

const FETCH_TIMEOUT: Duration = Duration::from_secs(3);
