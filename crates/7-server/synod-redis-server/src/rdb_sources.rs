//! Decides which partition supplies each key of an RDB file, while cross-partition commands are in progress.

use synod_keyspace::export::{Response, Source};

/// Takes each partition's response to `Request::Transactions`, and returns sources that have every key once.
/// `None` if a response is of another kind.
pub(crate) fn key_sources<P: Clone>(responses: Vec<(P, Response)>) -> Option<Vec<(P, Source)>> {
    let (mut all_lent, mut all_committed) = (Vec::new(), Vec::new());
    for (partition, response) in responses {
        let Response::Transactions { lent, committed } = response else { return None };
        all_committed.extend(committed.into_iter().map(|(id, keys)| (partition.clone(), id, keys)));
        all_lent.push((partition, lent));
    }
    let mut sources = Vec::new();
    for (partition, lent) in all_lent {
        let mut outdated = Vec::new();
        for (id, keys) in lent {
            let Some((home, _, changed)) = all_committed.iter().find(|txn| txn.1 == id) else {
                continue;
            };
            for key in keys.into_iter().filter(|key| changed.contains(key)) {
                outdated.push(key.clone());
                sources.push((home.clone(), Source::Borrowed { id, key }));
            }
        }
        sources.push((partition, Source::KeysExcept(outdated)));
    }
    Some(sources)
}
