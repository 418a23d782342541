//! A consumer that gives up a request and repeats it on another connection.

use std::time::Duration;

use synod_kafka::Unrestricted;
use synod_kafka_wire::messages::{GroupProtocol, HeartbeatRequest, JoinGroupRequest};
use synod_kafka_wire::{ErrorCode, Request, decode_response, encode_request};
use synod_request::groups::{CallError, LeaderCall};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::time::sleep;

use super::{Link, run_script};

#[test]
fn a_static_member_is_not_fenced_by_the_join_that_it_gave_up() {
    give_up_a_join(Delayed::Retry);
}

#[test]
fn a_static_member_is_not_fenced_by_a_join_that_was_already_sent_to_the_leader() {
    give_up_a_join(Delayed::Join);
}

#[test]
fn a_static_member_is_not_fenced_by_an_earlier_join_whose_connection_stays_open() {
    give_up_a_join(Delayed::Read);
}

/// The call of the old join that comes after the new join.
#[derive(Clone, Copy, PartialEq)]
enum Delayed {
    /// The repetition of the broker's first call.
    Retry,
    /// The read of the member ID. The broker does not learn that its client is gone.
    Read,
    Join,
}

fn give_up_a_join(delayed: Delayed) {
    run_script(move |[link]| async move {
        let join = JoinGroupRequest {
            group_id: "group".into(),
            session_timeout_ms: 30_000,
            instance_id: Some("instance".into()),
            protocol_type: "test".into(),
            protocols: vec![GroupProtocol::default()],
            ..Default::default()
        };
        // With a running group, the later joins do not wait.
        assert_eq!(call(&link, &join).await.error, ErrorCode::NONE);

        let mut calls = link.hold_calls(move |_, call| {
            let LeaderCall::Execute(bytes) = call else { return false };
            // Only the join has the protocol type.
            delayed != Delayed::Join || bytes.windows(4).any(|part| part == b"test")
        });
        let connection = send(&link, &join).await;
        let abandoned = calls.recv().await.unwrap();
        drop(calls);
        let open_connection = (delayed == Delayed::Read).then_some(connection);
        if open_connection.is_some() {
            // Only their times tell the two joins apart.
            sleep(Duration::from_millis(10)).await;
        }
        let joined = call(&link, &join).await;
        match delayed {
            Delayed::Read | Delayed::Join => abandoned.deliver().await,
            Delayed::Retry => abandoned.refuse(CallError::Unreachable),
        }
        sleep(Duration::from_secs(2)).await;

        let heartbeat = HeartbeatRequest {
            group_id: join.group_id,
            generation: joined.generation,
            member_id: joined.member_id,
            instance_id: join.instance_id,
        };
        assert_eq!(call(&link, &heartbeat).await.error, ErrorCode::NONE);
    });
}

/// On a new connection to a new broker.
async fn send<R: Request>(link: &Link, request: &R) -> DuplexStream {
    let ((mut ours, theirs), broker) = (duplex(4096), link.new_broker());
    tokio::spawn(async move { _ = broker.serve(theirs, &Unrestricted).await });
    let request = encode_request(request, R::API.max_version, 0);
    ours.write_u32(request.len() as u32).await.unwrap();
    ours.write_all(&request).await.unwrap();
    ours
}

async fn call<R: Request>(link: &Link, request: &R) -> R::Response {
    let mut connection = send(link, request).await;
    let mut bytes = vec![0; connection.read_u32().await.unwrap() as usize];
    connection.read_exact(&mut bytes).await.unwrap();
    decode_response::<R>(bytes.into(), R::API.max_version).unwrap()
}
