//! Transactions through the Kafka port.

use std::ops::Range;
use std::time::Duration;

use synod_kafka_wire::batch::{BatchEncoder, Producer};
use synod_kafka_wire::messages::{EndTxnRequest, FindCoordinatorRequest, InitProducerIdRequest};
use synod_kafka_wire::{Latest, Record};
use synod_testkit::kafka_connection::produce_request;

use super::target::text;
use super::topics::{call, check, delete_records, leader, records};
use super::{Failure, Result, Target, Workload, require_equal, retry};

/// A transaction writes a record to each of two topics. Every third one is aborted first, and then repeated.
#[derive(Default)]
pub struct Transfers;

impl Workload for Transfers {
    fn write(&mut self, to: &Target, number: usize) -> Result<()> {
        let start = || retry(PATIENCE, || init_producer(to));
        if number.is_multiple_of(3) {
            let abort =
                |producer| produce(to, producer, number).and_then(|()| end(to, producer, false));
            start().and_then(abort).map_err(Failure::rejected)?;
        }
        let producer = start().map_err(Failure::rejected)?;
        produce(to, producer, number).map_err(Failure::rejected)?;
        end(to, producer, true)
    }

    fn read(&self, from: &Target, _: Range<usize>) -> Result<Vec<usize>> {
        // This succeeds only once the last transaction has its markers.
        init_producer(from)?;
        let read = |topic| Ok(from.numbers_in(&records(from, topic)?, "value"));
        let debits = read(TOPICS[0])?;
        require_equal("the two topics", &debits, &read(TOPICS[1])?).map(|()| debits)
    }

    fn delete(&mut self, from: &Target, numbers: Range<usize>) -> Result<()> {
        init_producer(from)?;
        TOPICS.into_iter().try_for_each(|topic| {
            delete_records(from, topic, |one| from.number(text(one, "value")) < Some(numbers.end))
        })
    }
}

fn init_producer(to: &Target) -> Result<Producer> {
    let request = InitProducerIdRequest {
        transactional_id: Some(to.name.clone()),
        transaction_timeout_ms: 600_000,
        ..Default::default()
    };
    let response = call(to, &coordinator(to)?, &request)?;
    check(response.error)
        .map(|()| Producer { id: response.producer_id, epoch: response.producer_epoch })
}

fn produce(to: &Target, producer: Producer, number: usize) -> Result<()> {
    let encoder =
        BatchEncoder { producer, base_sequence: 0, is_transactional: true, ..Default::default() };
    let records =
        [Record { value: Some(to.key(number).into()), timestamp: -1, ..Record::default() }];
    TOPICS.into_iter().try_for_each(|topic| {
        let mut request = Latest(produce_request(topic, encoder.encode(&records)));
        request.0.transactional_id = Some(to.name.clone());
        check(call(to, &leader(to, topic, 0)?, &request)?.topics[0].partitions[0].error)
    })
}

fn end(to: &Target, producer: Producer, commit: bool) -> Result<()> {
    let Producer { id: producer_id, epoch: producer_epoch } = producer;
    let request =
        EndTxnRequest { transactional_id: to.name.clone(), producer_id, producer_epoch, commit };
    check(call(to, &coordinator(to)?, &Latest(request))?.error)
}

fn coordinator(to: &Target) -> Result<String> {
    let request =
        FindCoordinatorRequest { key_type: 1, keys: vec![to.name.clone()], ..Default::default() };
    let found = call(to, &to.address.kafka, &request)?.coordinators.remove(0);
    check(found.error).map(|()| format!("{}:{}", found.host, found.port))
}

const TOPICS: [&str; 2] = ["debits", "credits"];

/// The markers of the last transaction are usually written within this time.
const PATIENCE: Duration = Duration::from_secs(1);
