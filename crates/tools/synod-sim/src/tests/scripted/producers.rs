//! The order of an idempotent producer's batches when one is refused or overtaken.

use std::time::Duration;

use synod_base::NodeId;
use synod_kafka::Unrestricted;
use synod_kafka_wire::batch::{BatchEncoder, Producer};
use synod_kafka_wire::messages::{ByTopic, ProducePartition, ProduceRequest};
use synod_kafka_wire::{ErrorCode, Record, Request, decode_response, encode_request};
use synod_request::groups::{CallError, LeaderCall};
use synod_tables::{TOPIC_PREFIX, Tables};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::time::sleep;

use super::{Link, run_script};

#[test]
fn a_second_batch_does_not_overtake_a_first_that_could_not_be_routed() {
    run_script(|[link]| async move {
        let mut client = Client::connect(&link);
        assert_eq!(client.produce(ONE, 0).await, Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
        create_topic(&link).await;
        assert_eq!(client.produce(ONE, 1).await, Err(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER));
        assert_eq!(client.produce(ONE, 0).await, Ok(0));
        assert_eq!(client.produce(ONE, 1).await, Ok(1));
    });
}

#[test]
fn a_refused_first_batch_is_still_awaited_after_another_producer_succeeds() {
    run_script(|[link]| async move {
        create_topic(&link).await;
        let mut client = Client::connect(&link);
        let mut writes = link.hold_calls(|_, call| matches!(call, LeaderCall::Write(_)));
        client.send(ONE, 0).await;
        writes.recv().await.unwrap().refuse(CallError::Unreachable);
        drop(writes);
        assert_eq!(client.receive().await, Err(ErrorCode::NOT_LEADER_OR_FOLLOWER));
        assert_eq!(client.produce(OTHER, 0).await, Ok(0));
        assert_eq!(client.produce(ONE, 1).await, Err(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER));
        assert_eq!(client.produce(ONE, 0).await, Ok(1));
    });
}

#[test]
fn a_forwarded_batch_that_overtakes_its_predecessor_can_be_retried() {
    run_script(|links: [Link; 3]| async move {
        let leader = create_topic(&links[0]).await;
        let follower = links.iter().find(|link| link.id != leader).unwrap();
        let mut client = Client::connect(follower);
        assert_eq!(client.produce(ONE, 0).await, Ok(0));

        let mut writes = follower.hold_calls(|_, call| matches!(call, LeaderCall::Write(_)));
        client.send(ONE, 1).await;
        client.send(ONE, 2).await;
        let (earlier, later) = (writes.recv().await.unwrap(), writes.recv().await.unwrap());
        drop(writes);
        later.deliver().await;
        earlier.deliver().await;

        assert_eq!(client.receive().await, Ok(1));
        let error = client.receive().await.unwrap_err();
        assert!(error.is_retriable(), "{error}");
        assert_eq!(client.produce(ONE, 2).await, Ok(2));
    });
}

/// Returns the leader of its only partition.
async fn create_topic(link: &Link) -> NodeId {
    link.new_broker().client().create_topic(TOPIC, Default::default()).await.unwrap();
    // The reconciler may move a new partition's leader.
    sleep(Duration::from_secs(3)).await;
    let table = link.router.describe_table(&format!("{TOPIC_PREFIX}{TOPIC}")).await.unwrap();
    link.router.overview().await.unwrap().group_statuses()[&table.partitions[0].group].node
}

/// One Kafka connection. Each batch has one record.
struct Client(DuplexStream);

impl Client {
    fn connect(link: &Link) -> Self {
        let ((ours, theirs), broker) = (duplex(4096), link.new_broker());
        tokio::spawn(async move { _ = broker.serve(theirs, &Unrestricted).await });
        Client(ours)
    }

    async fn produce(&mut self, producer: Producer, sequence: i32) -> Result<i64, ErrorCode> {
        self.send(producer, sequence).await;
        self.receive().await
    }

    async fn send(&mut self, producer: Producer, base_sequence: i32) {
        let encoder = BatchEncoder { producer, base_sequence, ..Default::default() };
        let records = encoder.encode(&[Record::default()]);
        let topics = ByTopic::one(TOPIC, ProducePartition { index: 0, records });
        let request = encode_request(&ProduceRequest { topics, ..Default::default() }, VERSION, 0);
        self.0.write_u32(request.len() as u32).await.unwrap();
        self.0.write_all(&request).await.unwrap();
    }

    /// The offset of the oldest unanswered batch.
    async fn receive(&mut self) -> Result<i64, ErrorCode> {
        let mut bytes = vec![0; self.0.read_u32().await.unwrap() as usize];
        self.0.read_exact(&mut bytes).await.unwrap();
        let response = decode_response::<ProduceRequest>(bytes.into(), VERSION).unwrap();
        let partition = &response.topics[0].partitions[0];
        partition.error.into_result().map(|()| partition.base_offset)
    }
}

const TOPIC: &str = "events";
const VERSION: i16 = ProduceRequest::API.max_version;
const ONE: Producer = Producer { id: 1, epoch: 0 };
const OTHER: Producer = Producer { id: 2, epoch: 0 };
