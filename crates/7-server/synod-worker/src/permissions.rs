//! Who may write a job's record: only a user who may read and write the keys that the job will.
//!
//! Workers access the store as themselves, and dedicated workers cannot act as another user. So
//! the node that receives a write checks it, whichever client or protocol it comes from. This
//! happens before the write is proposed, against this node's copy of the permissions: what is in
//! the log is applied alike by all versions.
//!
//! Only the record is checked. The other records of a job, its plan among them, grant nothing,
//! because a worker reads nothing outside the inputs that the record names (`stores/`).

use synod_jobs::JobSpec;
use synod_jobs::cluster::JobRecord;
use synod_jobs::cluster::names::{JobKey, Key};
use synod_jobs::cluster::records::decode;
use synod_state::auth::{Access, Auth, AuthRefusal, Identity, Permission};
use synod_state::kv::{Command, KeyRange, Kv, PutRequest, RangeRequest, TxnOp, TxnRequest};

use super::stores::{
    file_input_ranges, file_output_range, input_range, output_range, table_range, topic_range,
};

/// Refuses a command that writes the record of a job which needs more permissions than `who` has.
pub fn check_job_records(
    auth: &Auth,
    kv: &Kv,
    who: &Identity,
    command: &Command,
) -> Result<(), AuthRefusal> {
    if !auth.is_enabled() || *who == Identity::Node {
        return Ok(());
    }
    let writer = Writer { auth, kv, who };
    match command {
        Command::Put(put) => writer.check_put(put),
        Command::Txn(txn) => writer.check_txn(txn),
        Command::DeleteRange(_)
        | Command::Compact { .. }
        | Command::LeaseGrant { .. }
        | Command::LeaseRevoke { .. } => Ok(()),
    }
}

/// The permissions that a job's keys, topics, tables and files need, each with the URL that needs it.
pub(super) fn needed_for_urls(spec: &JobSpec) -> impl Iterator<Item = (String, Permission)> {
    let inputs = spec.inputs.iter().map(|url| (url, Access::Read, input_range(url)));
    // The job checks that its output is empty, and that each key is new.
    let output = (&spec.output, Access::ReadWrite, output_range(&spec.output));
    let topics = spec.inputs.iter().map(|url| (url, Access::Read));
    let topics = topics.chain([(&spec.output, Access::Write)]);
    let topics = topics.map(|(url, access)| (url, access, topic_range(url)));
    let tables_and_files = spec.inputs.iter().flat_map(|url| {
        let ranges = file_input_ranges(url).into_iter().chain(table_range(url));
        ranges.map(move |range| (url, Access::Read, Some(range)))
    });
    let directory = (&spec.output, Access::ReadWrite, file_output_range(&spec.output));
    inputs.chain([output, directory]).chain(topics).chain(tables_and_files).filter_map(
        |(url, access, range)| {
            let range = range?;
            Some((url.display().to_string(), Permission { access, range }))
        },
    )
}

/// All permissions of a job, except those on the records.
pub(super) fn needed_for(spec: &JobSpec) -> Vec<Permission> {
    let files = spec.sent.iter().map(|pack| Permission {
        access: Access::Read,
        range: KeyRange::prefix(pack.job.files_prefix()),
    });
    needed_for_urls(spec).map(|(_, permission)| permission).chain(files).collect()
}

struct Writer<'a> {
    auth: &'a Auth,
    kv: &'a Kv,
    who: &'a Identity,
}

impl Writer<'_> {
    fn check_txn(&self, txn: &TxnRequest) -> Result<(), AuthRefusal> {
        txn.success.iter().chain(&txn.failure).try_for_each(|op| match op {
            TxnOp::Put(put) => self.check_put(put),
            TxnOp::Txn(inner) => self.check_txn(inner),
            TxnOp::Range(_) | TxnOp::DeleteRange(_) => Ok(()),
        })
    }

    fn check_put(&self, put: &PutRequest) -> Result<(), AuthRefusal> {
        if put.ignore_value || !matches!(Key::parse(&put.key), Some(Key::Job(_, JobKey::Record))) {
            return Ok(());
        }
        // A worker of another version may understand a record that this node cannot check.
        let Some(JobRecord { spec, .. }) = decode(&put.value) else {
            return self.auth.check_root(self.who);
        };
        match self.stored(put) {
            // A dedicated worker that is coordinator must be able to advance an unfinished job, if only to
            // fail it for its own lack of permissions.
            Some(stored) if !stored.state.is_final() && stored.spec == spec => Ok(()),
            // The new spec would decide who reads the map outputs and logs of the old one.
            Some(stored) => self.check_spec(&stored.spec).and_then(|()| self.check_spec(&spec)),
            None => self.check_spec(&spec),
        }
    }

    fn check_spec(&self, spec: &JobSpec) -> Result<(), AuthRefusal> {
        needed_for(spec)
            .iter()
            .try_for_each(|own| self.auth.check(self.who, own.access, &own.range))
    }

    fn stored(&self, put: &PutRequest) -> Option<JobRecord> {
        let request = RangeRequest { range: KeyRange::one(put.key.clone()), ..Default::default() };
        decode(&self.kv.range(&request).ok()?.ok()?.kvs.first()?.value)
    }
}
