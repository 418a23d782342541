//! Requests and responses, with their fields in wire order. Topic IDs are UUIDs, held as `u128`.

mod admin;
mod cluster;
mod features;
mod groups;
mod offsets;
mod records;
mod replicas;
mod security;
mod topic_pages;
mod transactions;

pub use admin::*;
pub use cluster::*;
pub use features::*;
pub use groups::*;
pub use offsets::*;
pub use records::*;
pub use replicas::*;
pub use security::*;
pub use topic_pages::*;
pub use transactions::*;

use crate::{ErrorCode, Field, MalformedMessage, Reader, Writer, topic_id};

/// A topic's name with something for each of its partitions, which is how most messages list partitions.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct ByTopic<T> {
    pub name: String,
    pub partitions: Vec<T>,
}

impl<T> ByTopic<T> {
    /// A list with one partition.
    pub fn one(name: &str, partition: T) -> Vec<Self> {
        vec![ByTopic { name: name.into(), partitions: vec![partition] }]
    }

    /// The same list with other entries for the partitions.
    pub fn map<U>(topics: &[Self], mut each: impl FnMut(&str, &T) -> U) -> Vec<ByTopic<U>> {
        let topic = |Self { name, partitions }: &Self| ByTopic {
            name: name.clone(),
            partitions: partitions.iter().map(|partition| each(name, partition)).collect(),
        };
        topics.iter().map(topic).collect()
    }

    /// All partitions, each with its topic.
    pub fn flatten(topics: &[Self]) -> Vec<(&str, &T)> {
        topics.iter().flat_map(|own| own.partitions.iter().map(|one| (&*own.name, one))).collect()
    }

    /// Groups consecutive partitions of the same topic.
    pub fn collect<'a>(partitions: impl IntoIterator<Item = (&'a str, T)>) -> Vec<Self> {
        let mut topics: Vec<Self> = Vec::new();
        for (name, partition) in partitions {
            match topics.last_mut().filter(|last| last.name == name) {
                Some(last) => last.partitions.push(partition),
                None => topics.extend(Self::one(name, partition)),
            }
        }
        topics
    }
}

impl<T: Field> Field for ByTopic<T> {
    fn read(input: &mut Reader) -> Result<Self, MalformedMessage> {
        let name = match input.has_topic_ids {
            true => topic_id::to_name(Field::read(input)?),
            false => Field::read(input)?,
        };
        let topic = ByTopic { name, partitions: Field::read(input)? };
        input.skip_tagged_fields().map(|()| topic)
    }

    fn write(&self, out: &mut Writer) {
        match out.has_topic_ids {
            true => topic_id::from_name(&self.name).unwrap_or(0).write(out),
            false => self.name.write(out),
        }
        self.partitions.write(out);
        out.end_struct();
    }
}

messages! {
    PartitionError {
        index: i32;
        error: ErrorCode;
    }
    PartitionErrorsResponse {
        throttle_time_ms: i32;
        topics: Vec<ByTopic<PartitionError>>;
    }
    ErrorResponse {
        throttle_time_ms: i32;
        error: ErrorCode;
    }
}
