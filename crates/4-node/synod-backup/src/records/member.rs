//! The bucket `members` and the `confState` record, in etcd's JSON. A restored cluster has other members, and
//! uses only the addresses, to look for its original.

use serde_json::{Value, json};
use synod_base::NodeId;
use synod_request::Member;

use super::{RecordError, bucket};

/// The key of a member.
pub(crate) fn member_key(id: NodeId) -> String {
    format!("{:x}", id.0)
}

/// Encodes a member as JSON.
pub(crate) fn member_value(member: &Member) -> String {
    let urls = |urls: &[String]| -> Vec<String> {
        let url = |url: &String| match url.contains("://") {
            true => url.clone(),
            false => format!("http://{url}"),
        };
        urls.iter().map(url).collect()
    };
    let mut fields = json!({ "id": member.id.0, "peerURLs": urls(&member.peer_urls) });
    if member.is_learner {
        fields["isLearner"] = Value::Bool(true);
    }
    if !member.name.is_empty() {
        fields["name"] = member.name.clone().into();
    }
    if !member.client_urls.is_empty() {
        fields["clientURLs"] = urls(&member.client_urls).into();
    }
    fields.to_string()
}

/// The peer URLs in a value that [`member_value`] has written.
pub(crate) fn member_peer_urls(value: &[u8]) -> Result<Vec<String>, RecordError> {
    serde_json::from_slice(value)
        .and_then(|member: Value| serde_json::from_value(member["peerURLs"].clone()))
        .map_err(|error| RecordError { bucket: bucket::MEMBERS, why: error.to_string() })
}

/// The IDs of the voters and learners, as JSON.
pub(crate) fn conf_state(members: &[Member]) -> String {
    let ids = |is_learner: bool| -> Vec<u64> {
        members.iter().filter(|m| m.is_learner == is_learner).map(|m| m.id.0).collect()
    };
    let mut state = json!({ "voters": ids(false), "auto_leave": false });
    let learners = ids(true);
    if !learners.is_empty() {
        state["learners"] = learners.into();
    }
    state.to_string()
}
