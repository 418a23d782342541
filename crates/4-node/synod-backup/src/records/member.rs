//! The bucket `members` and the `confState` record, in etcd's JSON. A restore ignores them; they are for
//! inspecting a backup.

use serde_json::{Value, json};
use synod_base::NodeId;
use synod_request::Member;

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
