//! Which parts of a range a visitor may read, so that a list shows those instead of being refused.

use synod_client::NodeHandle;
use synod_net::auth::pages::authorize;
use synod_node::{Identity, Request, RequestError, Response};
use synod_state::auth::{Access, AuthAnswer, AuthQuestion, AuthRefusal, Permission};
use synod_state::kv::KeyRange;

use super::error::PageError;

/// What somebody may read.
pub(super) struct Permissions {
    node: NodeHandle,
    /// In order, apart from each other, each with an end. `None` without a leader, who alone tells roles.
    readable: Option<Vec<KeyRange>>,
}

impl Permissions {
    pub(super) async fn of(
        node: &NodeHandle,
        who: &Identity,
        has_leader: bool,
    ) -> Result<Permissions, RequestError> {
        let all = KeyRange::prefix("");
        let readable = match who {
            _ if may_read(node, &all).await? => Some(vec![all]),
            Identity::User { name, .. } if has_leader => Some(joined(granted(node, name).await?)),
            _ => None,
        };
        Ok(Permissions { node: node.clone(), readable })
    }

    /// The parts of a prefix, in order; refused if there are none.
    pub(super) async fn within(&self, range: KeyRange) -> Result<Vec<KeyRange>, PageError> {
        let parts: Vec<_> = match &self.readable {
            Some(readable) => readable.iter().filter_map(|own| overlap(own, &range)).collect(),
            None if may_read(&self.node, &range).await? => vec![range],
            None => Vec::new(),
        };
        if parts.is_empty() { Err(PageError::denied()) } else { Ok(parts) }
    }

    /// Whether all of a prefix may be read.
    pub(super) async fn cover(&self, range: KeyRange) -> bool {
        self.within(range.clone()).await.is_ok_and(|parts| parts == [range])
    }
}

async fn may_read(node: &NodeHandle, range: &KeyRange) -> Result<bool, RequestError> {
    match authorize(node, Permission { access: Access::Read, range: range.clone() }).await {
        Err(RequestError::Forbidden(AuthRefusal::PermissionDenied)) => Ok(false),
        answer => answer.map(|()| true),
    }
}

async fn granted(node: &NodeHandle, user: &str) -> Result<Vec<KeyRange>, RequestError> {
    let ask = |question| node.request(Request::AskAuth(question));
    let mut ranges = Vec::new();
    let (_, roles) = ask(AuthQuestion::User { name: user.to_owned() }).await?;
    let Response::Auth(AuthAnswer::Names(roles)) = roles else { return Ok(ranges) };
    for role in roles {
        let (_, answer) = ask(AuthQuestion::Role { role }).await?;
        if let Response::Auth(AuthAnswer::Permissions(all)) = answer {
            let reading = all.into_iter().filter(|one| one.access != Access::Write);
            ranges.extend(reading.map(|one| one.range));
        }
    }
    Ok(ranges)
}

fn joined(mut ranges: Vec<KeyRange>) -> Vec<KeyRange> {
    ranges.sort_by(|a, b| a.key.cmp(&b.key));
    let mut joined: Vec<KeyRange> = Vec::new();
    for mut range in ranges {
        if range.is_single() {
            range.range_end = [&range.key[..], &[0]].concat().into();
        }
        match joined.last_mut() {
            Some(last) if end(&range) <= end(last) => {}
            Some(last) if (false, &range.key[..]) <= end(last) => last.range_end = range.range_end,
            _ => joined.push(range),
        }
    }
    joined
}

fn overlap(a: &KeyRange, b: &KeyRange) -> Option<KeyRange> {
    let range_end = if end(a) < end(b) { a.range_end.clone() } else { b.range_end.clone() };
    let both = KeyRange { key: a.key.clone().max(b.key.clone()), range_end };
    both.contains(&both.key).then_some(both)
}

/// Orders ranges by how far they reach.
fn end(range: &KeyRange) -> (bool, &[u8]) {
    (range.range_end[..] == [0], &range.range_end)
}
