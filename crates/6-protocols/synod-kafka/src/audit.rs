//! Reports administrative requests to the audit log, with a line for each object in the response.
//!
//! The server reports changes of ACLs, because their responses do not name them.

use std::any::Any;

use synod_client::audit::{Change, Outcome};
use synod_kafka_wire::messages::*;
use synod_kafka_wire::{APIS, ErrorCode, Request};

/// `None` unless the request is an administrative change.
pub(crate) fn begin(key: i16, request: &impl Any) -> Option<Change> {
    if CHANGES.contains(&key) { describe(key, request) } else { None }
}

fn describe(key: i16, request: &dyn Any) -> Option<Change> {
    macro_rules! only_validates {
        ($($kind:ty),*) => {
            $(request.downcast_ref::<$kind>().is_some_and(|own| own.validate_only))||*
        };
    }
    if only_validates!(
        CreateTopicsRequest,
        CreatePartitionsRequest,
        AlterConfigsRequest,
        IncrementalAlterConfigsRequest,
        AlterClientQuotasRequest
    ) {
        return None;
    }
    let mut names: Vec<&str> = Vec::new();
    if let Some(request) = request.downcast_ref::<DeleteTopicsRequest>() {
        // In case there is no response.
        names.extend(request.topic_names.iter().map(String::as_str));
        names.extend(request.topics.iter().filter_map(|own| own.name.as_deref()));
    } else if let Some(request) = request.downcast_ref::<OffsetDeleteRequest>() {
        names.push(&request.group_id);
    }
    let api = APIS.iter().find(|api| api.key == key)?;
    Some(Change::begin(api.name(), names.join(" ").as_bytes()))
}

pub(crate) fn finish(change: Change, response: &dyn Any) {
    if let Some(response) = response.downcast_ref::<OffsetDeleteResponse>() {
        return change.finish(outcome_of(response.error), &response.error);
    }
    let record = |name: &str, error: ErrorCode| {
        change.record_part(name.as_bytes(), outcome_of(error), &error.to_string());
    };
    macro_rules! named {
        ($($kind:ty: $list:ident, |$item:ident| $name:expr;)*) => {$(
            if let Some(response) = response.downcast_ref::<$kind>() {
                response.$list.iter().for_each(|$item| record($name, $item.error));
            }
        )*};
    }
    macro_rules! partitions {
        ($topics:expr) => {
            for topic in &$topics {
                for own in &topic.partitions {
                    record(&format!("{}-{}", topic.name, own.index), own.error);
                }
            }
        };
    }
    named! {
        CreateTopicsResponse: topics, |own| &own.name;
        DeleteTopicsResponse: topics, |own| own.name.as_deref().unwrap_or_default();
        CreatePartitionsResponse: topics, |own| &own.name;
        AlterConfigsResponse: resources, |own| &own.name;
        DeleteGroupsResponse: groups, |own| &own.group_id;
        AlterUserScramCredentialsResponse: users, |own| &own.name;
        AlterClientQuotasResponse: entries, |own| &format!("{:?}", own.entity);
    }
    if let Some(response) = response.downcast_ref::<DeleteRecordsResponse>() {
        partitions!(response.topics);
    } else if let Some(response) = response.downcast_ref::<ElectLeadersResponse>() {
        partitions!(response.topics);
    } else if let Some(response) = response.downcast_ref::<AlterPartitionReassignmentsResponse>() {
        partitions!(response.topics);
    } else if let Some(response) = response.downcast_ref::<WriteTxnMarkersResponse>() {
        for marker in &response.markers {
            partitions!(marker.topics);
        }
    }
    change.discard();
}

/// What an error code says about a change.
#[must_use]
pub fn outcome_of(error: ErrorCode) -> Outcome {
    match error {
        ErrorCode::NONE => Outcome::Ok,
        ErrorCode::REQUEST_TIMED_OUT | ErrorCode::NOT_CONTROLLER => Outcome::Unknown,
        _ => Outcome::Failed,
    }
}

const CHANGES: [i16; 13] = [
    CreateTopicsRequest::KEY,
    DeleteTopicsRequest::KEY,
    CreatePartitionsRequest::KEY,
    DeleteRecordsRequest::KEY,
    AlterConfigsRequest::KEY,
    IncrementalAlterConfigsRequest::KEY,
    DeleteGroupsRequest::KEY,
    OffsetDeleteRequest::KEY,
    AlterUserScramCredentialsRequest::KEY,
    AlterClientQuotasRequest::KEY,
    ElectLeadersRequest::KEY,
    AlterPartitionReassignmentsRequest::KEY,
    WriteTxnMarkersRequest::KEY,
];
