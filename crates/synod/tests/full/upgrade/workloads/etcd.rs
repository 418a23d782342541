//! Writes through etcd's gRPC API.

use std::collections::BTreeMap;
use std::slice;

use synod_client::{Happened, Kv, Remote};
use synod_request::kv::PutRequest;
use synod_testkit::load::{self, WriteOutcome};
use tokio::runtime::Runtime;

use super::{Outcome, Target, Workload};

/// A put of a new key.
#[derive(Default)]
pub struct Keys {
    connection: Option<(Remote, Runtime)>,
    revisions: BTreeMap<String, WriteOutcome>,
}

impl Workload for Keys {
    fn write(&mut self, to: &Target, number: usize) -> Outcome {
        let (remote, runtime) = self.connection.get_or_insert_with(|| {
            let (runtime, endpoints) = (load::runtime(), slice::from_ref(&to.address.client));
            (runtime.block_on(async { load::remote(endpoints) }), runtime)
        });
        let key = to.key(number);
        let value = load::value_of(&key).into();
        let put = PutRequest { key: key.clone().into(), value, ..PutRequest::default() };
        let _entered = runtime.enter();
        match runtime.block_on(remote.put(put)) {
            Ok((header, _)) => {
                self.revisions.insert(key, WriteOutcome::Acknowledged(header.revision));
                Outcome::Acknowledged
            }
            Err(error) if error.happened() == Happened::No => Outcome::Rejected,
            Err(_) => Outcome::Unknown,
        }
    }

    fn read(&self, from: &Target, _: usize) -> Vec<usize> {
        let stored = load::read_all(slice::from_ref(&from.address.client), &from.name);
        // A key that was written twice would not have the acknowledged revision. The caller finds lost keys.
        let mut revisions = self.revisions.clone();
        revisions.retain(|key, _| stored.contains_key(key));
        assert_eq!(load::check_against(&revisions, &stored), Ok(()), "{from:?}");
        from.numbers(stored.keys().map(String::as_str))
    }
}
