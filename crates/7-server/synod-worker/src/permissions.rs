//! Who may change a job's records and files: only a user who may read and write the keys that the job will.
//!
//! Workers access the store as themselves, and dedicated workers cannot act as another user. So
//! the node that receives a write checks it, whichever client or protocol it comes from. This
//! happens before the write is proposed, against this node's copy of the permissions: what is in
//! the log is applied alike by all versions.
//!
//! That copy may lack a new job. So a write that passes because a job is absent gets this as a condition,
//! which all replicas evaluate.
//!
//! A job's permissions follow from its record alone. Its plan grants nothing, because a worker reads
//! nothing outside the inputs that the record names (`stores/`).

use std::collections::BTreeSet;

use synod_base::Revision;
use synod_base::teams::owner_of_key;
use synod_jobs::JobSpec;
use synod_jobs::cluster::names::{FILES, JobKey, Key, PREFIX};
use synod_jobs::cluster::records::decode;
use synod_jobs::cluster::{JobId, JobRecord};
use synod_state::auth::{Access, Auth, AuthRefusal, Identity, Permission};
use synod_state::kv::{
    Command, Compare, CompareResult, CompareTarget, KeyRange, KeyValue, Kv, PutRequest,
    RangeRequest, TxnOp, TxnRequest,
};

use super::stores::{
    file_input_ranges, file_output_range, input_range, input_revision, output_range, table_range,
    topic_range,
};

/// The prefix of the records of all jobs.
pub(super) const JOBS: &str = "synod/jobs/job/";
/// Below each of these, a job's keys start with its ID and a slash.
const JOB_PREFIXES: [&str; 2] = [JOBS, FILES];

/// Refuses a command that creates or changes a job which needs more permissions than `who` has. Otherwise,
/// returns the conditions that must hold when the command is applied.
pub fn check_job_records(
    auth: &Auth,
    kv: &Kv,
    who: &Identity,
    command: &Command,
) -> Result<Vec<Compare>, AuthRefusal> {
    if auth.check_root(who).is_ok() {
        return Ok(Vec::new());
    }
    let mut writer = Writer { auth, kv, who, checked: BTreeSet::new(), conditions: Vec::new() };
    match command {
        Command::Put(put) => writer.check_put(put)?,
        Command::Txn(txn) => writer.check_txn(txn)?,
        Command::DeleteRange(delete) => writer.check_delete(&delete.range)?,
        Command::LeaseRevoke { id } => {
            for key in kv.lease(*id).into_iter().flat_map(|lease| &lease.keys) {
                writer.check_key(key)?;
            }
        }
        Command::Compact { .. } | Command::LeaseGrant { .. } => {}
    }
    Ok(writer.conditions)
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
    checked: BTreeSet<JobId>,
    conditions: Vec<Compare>,
}

impl Writer<'_> {
    fn check_txn(&mut self, txn: &TxnRequest) -> Result<(), AuthRefusal> {
        txn.success.iter().chain(&txn.failure).try_for_each(|op| match op {
            TxnOp::Put(put) => self.check_put(put),
            TxnOp::Txn(inner) => self.check_txn(inner),
            TxnOp::DeleteRange(delete) => self.check_delete(&delete.range),
            TxnOp::Range(_) => Ok(()),
        })
    }

    fn check_put(&mut self, put: &PutRequest) -> Result<(), AuthRefusal> {
        let key = Key::parse(&put.key);
        // A team can cancel its job even after it has lost a permission that the job needs.
        if let Some(Key::Job(job, JobKey::Cancel)) = &key
            && let Some(team) = self.auth.team_of(self.who)
            && job.split_team().0 == Some(team)
        {
            return Ok(());
        }
        self.check_key(&put.key)?;
        match key {
            Some(Key::Job(_, JobKey::Record)) if !put.ignore_value => self.check_record(&put.value),
            Some(Key::Job(_, JobKey::Record | JobKey::Cancel)) => Ok(()),
            // The other records name workers and their addresses, so a team must not write them.
            Some(Key::Job(job, _)) if job.split_team().0.is_some() => {
                self.auth.check(self.who, Access::Write, &KeyRange::prefix(PREFIX))
            }
            _ => Ok(()),
        }
    }

    fn check_delete(&mut self, range: &KeyRange) -> Result<(), AuthRefusal> {
        // The node leaves all of `synod/` out of a delete that extends beyond it.
        if !range.key.starts_with(b"synod/") || range.contains(b"synod0") {
            return Ok(());
        }
        if job_of(&range.key).is_some_and(|(_, keys)| !range.contains(&keys.range_end)) {
            return self.check_key(&range.key);
        }
        for part in JOB_PREFIXES.into_iter().filter_map(|prefix| part_below(prefix, range)) {
            self.auth.check(self.who, Access::Write, &part)?;
            let request = RangeRequest { range: part, keys_only: true, ..Default::default() };
            for found in self.read(&request)? {
                self.check_key(&found.key)?;
            }
            self.require_no_new_keys(request.range);
        }
        Ok(())
    }

    /// Checks the permissions of the stored job to which a key belongs.
    fn check_key(&mut self, key: &[u8]) -> Result<(), AuthRefusal> {
        let Some((job, _)) = job_of(key) else { return Ok(()) };
        let range = KeyRange::one(job.key(JobKey::Record));
        let request = RangeRequest { range, ..Default::default() };
        if self.checked.insert(job) {
            match self.read(&request)?.first() {
                Some(stored) => self.check_record(&stored.value)?,
                None => self.require_no_new_keys(request.range),
            }
        }
        Ok(())
    }

    fn check_record(&self, value: &[u8]) -> Result<(), AuthRefusal> {
        // A worker of another version may understand a record that this node cannot check.
        let Some(JobRecord { spec, .. }) = decode(value) else {
            return self.auth.check_root(self.who);
        };
        // A worker would read the keys of an earlier team with the same name.
        for (key, revision) in spec.inputs.iter().filter_map(|url| input_revision(url)) {
            if let Some(team) = owner_of_key(&key)
                && Some(revision) < self.kv.team_since(team)
                && !self.auth.reads_earlier_owners(self.who, team)
            {
                return Err(AuthRefusal::PermissionDenied);
            }
        }
        needed_for(&spec)
            .iter()
            .try_for_each(|own| self.auth.check(self.who, own.access, &own.range))
    }

    fn require_no_new_keys(&mut self, range: KeyRange) {
        let target = CompareTarget::Create(Revision(self.kv.revision().0 + 1));
        self.conditions.push(Compare { range, result: CompareResult::Less, target });
    }

    fn read(&self, request: &RangeRequest) -> Result<Vec<KeyValue>, AuthRefusal> {
        let error = match self.kv.range(request) {
            Ok(Ok(found)) => return Ok(found.kvs),
            Ok(Err(refusal)) => refusal.to_string(),
            Err(error) => error.to_string(),
        };
        tracing::warn!("jobs: a write is denied, because the job records cannot be read: {error}");
        Err(AuthRefusal::PermissionDenied)
    }
}

/// The job of a key, and the range of that job's records or files in which the key lies.
fn job_of(key: &[u8]) -> Option<(JobId, KeyRange)> {
    let prefix = JOB_PREFIXES.into_iter().find(|prefix| key.starts_with(prefix.as_bytes()))?;
    let rest = &key[prefix.len()..];
    let id = std::str::from_utf8(&rest[..rest.iter().position(|byte| *byte == b'/')?]).ok()?;
    Some((id.parse().ok()?, KeyRange::prefix(format!("{prefix}{id}/"))))
}

pub(super) fn part_below(prefix: &'static str, range: &KeyRange) -> Option<KeyRange> {
    let all = KeyRange::prefix(prefix);
    let key = Ord::max(&range.key, &all.key).clone();
    let end = if range.contains(&all.range_end) { &all.range_end } else { &range.range_end };
    (range.contains(&key) && all.contains(&key)).then(|| KeyRange { key, range_end: end.clone() })
}
