//! Writes through etcd's gRPC API.

use std::collections::BTreeMap;
use std::ops::Range;
use std::slice;
use std::sync::Arc;

use synod_base::Revision;
use synod_client::{
    Access, ClientError, Consistency, Credentials, Happened, Kv, Remote, RemoteOptions,
};
use synod_request::kv::{DeleteRangeRequest, KeyRange, PutRequest, RangeRequest};
use synod_testkit::load;
use tokio::runtime::Runtime;

use super::target::read_each;
use super::{Failure, Login, Result, Target, Workload};

/// A put of a new key.
#[derive(Default)]
pub struct Keys {
    connection: Option<Connection>,
    revisions: BTreeMap<usize, Revision>,
}

impl Workload for Keys {
    fn write(&mut self, to: &Target, number: usize) -> Result<()> {
        let (key, value) = (to.key(number).into(), to.value(number).into());
        let put = PutRequest { key, value, ..PutRequest::default() };
        let connection = self.connection.get_or_insert_with(|| Connection::open(to));
        let (header, _) = connection.call(async |remote| remote.put(put).await)?;
        let previous = self.revisions.last_key_value().map(|(_, revision)| *revision);
        assert!(Some(header.revision) > previous, "wrong answer: the revision went back");
        self.revisions.insert(number, header.revision);
        Ok(())
    }

    fn read(&self, from: &Target, numbers: Range<usize>) -> Result<Vec<usize>> {
        let connection = Connection::open(from);
        read_each(numbers, |number| {
            let get = RangeRequest { range: KeyRange::one(from.key(number)), ..Default::default() };
            let (_, found) = connection
                .call(async |remote| remote.range(get, Consistency::Linearizable).await)?;
            for pair in &found.kvs {
                assert_eq!(from.number(str::from_utf8(&pair.value).unwrap()), Some(number));
                // A key that was written twice would not have the acknowledged revision.
                let revision = self.revisions.get(&number);
                assert!(revision.is_none_or(|own| *own == pair.mod_revision), "write {number}");
            }
            Ok(found.kvs.len())
        })
    }

    fn delete(&mut self, from: &Target, mut numbers: Range<usize>) -> Result<()> {
        let connection = self.connection.get_or_insert_with(|| Connection::open(from));
        numbers.try_for_each(|number| {
            let range = KeyRange::one(from.key(number));
            let request = DeleteRangeRequest { range, ..Default::default() };
            connection.call(async |remote| remote.delete(request).await).map(drop)
        })
    }
}

struct Connection(Remote, Runtime);

impl Connection {
    fn open(target: &Target) -> Connection {
        let (runtime, endpoints) = (load::runtime(), slice::from_ref(&target.address.client));
        let login = target.address.login.as_ref();
        let user = |login: &Arc<Login>| Credentials {
            user: login.name.clone(),
            password: login.password.clone(),
        };
        let tls = login.map(|login| login.tls.clone());
        let access = Access { tls, credentials: login.map(user) };
        let connect = async { Remote::with_access(endpoints, RemoteOptions::default(), &access) };
        Connection(runtime.block_on(connect).unwrap(), runtime)
    }

    fn call<T>(
        &self,
        request: impl AsyncFnOnce(&Remote) -> std::result::Result<T, ClientError>,
    ) -> Result<T> {
        self.1.block_on(request(&self.0)).map_err(|error| Failure {
            is_rejected: error.happened() == Happened::No,
            message: error.to_string(),
        })
    }
}
