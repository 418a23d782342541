//! The handlers of Kafka's requests, as methods of `Session`.

mod acls;
mod configs;
mod credentials;
mod elections;
pub(crate) mod fetch;
mod groups;
mod log_dirs;
mod log_offsets;
mod metadata;
mod offsets;
mod produce;
mod quotas;
mod reassignments;
mod routing;
mod sasl;
mod topic_pages;
mod topics;
mod transaction_admin;
mod transactions;
mod versions;

pub(crate) use sasl::Sasl;
pub(crate) use topics::check_name;

use synod_kafka_wire::messages::ByTopic;
use synod_kafka_wire::{ErrorCode, KafkaError};

/// The response for the partitions of a request, given one result for each in order.
fn respond<T, R, U>(
    topics: &[ByTopic<T>],
    results: Vec<R>,
    each: impl Fn(&T, R) -> U,
) -> Vec<ByTopic<U>> {
    let mut results = results.into_iter();
    ByTopic::map(topics, |_, asked| each(asked, results.next().expect("each has a result")))
}

fn code_and_message<T>(result: &Result<T, KafkaError>) -> (ErrorCode, Option<String>) {
    result.as_ref().err().map(|error| (error.code, Some(error.message.clone()))).unwrap_or_default()
}
