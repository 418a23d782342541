//! `synod backups restore --redis`, `--etcd` and `--consul`: writes keys of a backup into a running cluster,
//! as an ordinary client with that client's rights.
//!
//! All of them are verified before the first write. Each is written atomically and no other key is deleted,
//! so an interrupted restore can be repeated.

use std::io::{Read, Write};

use bytes::Bytes;
use futures_util::future::join_all;
use synod::client::{ClientError, Kv, Remote, RequestError};
use synod::kv::{Change, PutRequest, Refusal};
use synod_base::{Revision, teams};
use synod_server::{ExtractError, ExtractedKey, ExtractedKeys, extract_redis_keys};
use synod_tables::REDIS_TABLE;

use super::copy::PartCopy;
use super::key_selection::{CONSUL_PREFIX, KeySelection, NewName};
use crate::cli::Outcome;
use crate::cli::connect::{Cluster, block_on};
use crate::cli::failure::Failure;
use crate::cli::import::{Address, Connection, ProgressMeter, Reason, Summary, Target};
use crate::cli::output::count;

pub struct KeyRestore<'a> {
    pub copy: PartCopy<'a>,
    pub selection: KeySelection<'a>,
    pub replace: bool,
}

/// Whose Redis keys are restored, and where to.
pub struct RedisRestore {
    to: Address,
    /// `None` for the shared keys.
    team: Option<String>,
}

impl RedisRestore {
    /// Without a team, it takes that of the URL's user. Reading a backup can take long, so a wrong address or
    /// password is reported here.
    pub fn prepare(
        url: &str,
        from_team: Option<&str>,
        replace: bool,
        cluster: &Cluster,
    ) -> Result<Self, Failure> {
        let to = Address::parse("target", url, cluster.access.read()?, cluster.timeout)?;
        let to_team = Connection::open(&to)?.team()?;
        let Some(from_team) = from_team.filter(|name| Some(*name) != to_team.as_deref()) else {
            return Ok(RedisRestore { to, team: to_team });
        };
        let target = match to_team {
            Some(name) => format!("the Redis of team {name}"),
            None => "the shared Redis".into(),
        };
        if replace {
            return Err(Failure::WrongUse(format!(
                "the URL's login uses {target}, whose keys --replace would overwrite with those of team \
                 {from_team}; give that team's login in the URL, or leave out --replace"
            )));
        }
        writeln!(std::io::stdout(), "copying the keys of team {from_team} to {target}")?;
        Ok(RedisRestore { to, team: Some(from_team.into()) })
    }

    /// The table in the backup that has the keys.
    pub fn table(&self) -> String {
        self.team.as_deref().map_or_else(|| REDIS_TABLE.to_owned(), teams::redis_table)
    }
}

/// Returns `None` for a key that is not selected.
type Rename<'a> =
    &'a dyn Fn(&ExtractedKeys, &ExtractedKey) -> Result<Option<NewName>, ExtractError>;

impl KeyRestore<'_> {
    pub fn redis(&self, RedisRestore { to, team }: &RedisRestore) -> Outcome {
        let copy = &self.copy;
        let mut file =
            copy.extract(|into| extract_redis_keys(copy.reader()?, team.as_deref(), into))?;
        let mut target = Target::new(Connection::open(to)?, self.replace);
        let outcome = target.fill(|target| self.write_redis(&mut file, target));
        self.report("Redis", &target.summary, outcome)
    }

    fn write_redis(&self, file: &mut dyn Read, target: &mut Target) -> Outcome {
        let unreadable = |error| Failure::Failed(format!("{}: {error}", self.copy.path));
        let mut meter = progress_meter();
        for record in synod_rdb::Reader::new(file).map_err(unreadable)? {
            if let Some(record) = self.selection.redis_record(record.map_err(unreadable)?) {
                target.take(record)?;
            }
            meter.show(target.summary.total());
        }
        Ok(())
    }

    pub fn etcd(&self) -> Outcome {
        if self.selection.is_reserved() {
            let why = "the keys under synod/ are Synod's own records, which can be restored only \
                       with a whole cluster";
            return Err(Failure::WrongUse(why.into()));
        }
        let (copy, prefix) = (&self.copy, self.selection.prefix);
        let keys = copy.extract(|into| ExtractedKeys::load(copy.reader()?, prefix, &into))?;
        self.write_store("etcd", keys, &|_, key| Ok(Some(self.selection.etcd_name(key))))
    }

    pub fn consul(&self) -> Outcome {
        let copy = &self.copy;
        let keys =
            copy.extract(|into| ExtractedKeys::load(copy.reader()?, CONSUL_PREFIX, &into))?;
        self.write_store("Consul", keys, &|all, key| self.selection.consul_name(all, key))
    }

    /// Writes keys to the key-value store.
    fn write_store(&self, kind: &str, keys: ExtractedKeys, rename: Rename<'_>) -> Outcome {
        let mut summary = Summary::new();
        let outcome = block_on(self.write_pages(keys, rename, &mut summary));
        self.report(kind, &summary, outcome)
    }

    async fn write_pages(
        &self,
        mut keys: ExtractedKeys,
        rename: Rename<'_>,
        summary: &mut Summary,
    ) -> Outcome {
        let (remote, mut meter) = (self.copy.cluster.connect()?, progress_meter());
        while let Some(all) = keys.next_page()? {
            let (mut page, mut writes) = (Vec::new(), Vec::new());
            for key in &all {
                if let Some(name) = rename(&keys, key)? {
                    page.push(key);
                    writes.push(self.write_key(&remote, name, key));
                }
            }
            let results = join_all(writes).await;
            // The whole page is counted before its first error ends the restore.
            let mut outcome = Ok(());
            for (key, result) in page.iter().zip(results) {
                match result {
                    Ok(None) => summary.keys += 1,
                    Ok(Some(reason)) => summary.leave_out(reason, &key.name),
                    Err(error) => outcome = outcome.and(Err(error)),
                }
            }
            outcome?;
            meter.show(summary.total());
        }
        Ok(())
    }

    /// Returns why the key was left out, if it was.
    async fn write_key(
        &self,
        remote: &Remote,
        name: NewName,
        key: &ExtractedKey,
    ) -> Result<Option<Reason>, ClientError> {
        let name = match name {
            Ok(name) => name,
            Err(reason) => return Ok(Some(reason)),
        };
        match self.put(remote, name, key.value.clone()).await {
            Ok(is_written) => Ok((!is_written).then_some(Reason::Existed)),
            Err(error) if concerns_one_key(&error) => Ok(Some(Reason::Refused(error.to_string()))),
            Err(error) => Err(error),
        }
    }

    /// Returns false if an existing key was kept.
    async fn put(&self, remote: &Remote, key: Bytes, value: Bytes) -> Result<bool, ClientError> {
        if self.replace {
            remote.put(PutRequest { key, value, ..PutRequest::default() }).await?;
            return Ok(true);
        }
        let change = Change::new().if_created_at(key.clone(), Revision(0)).put(key, value);
        Ok(remote.txn(change.into_txn()).await?.1.succeeded)
    }

    fn report(&self, kind: &str, summary: &Summary, outcome: Outcome) -> Outcome {
        report(&self.copy, &format!("{kind} {}", self.selection.describe()), summary, outcome)
    }
}

/// `selected` describes what was looked for in the backup.
pub fn report(copy: &PartCopy<'_>, selected: &str, summary: &Summary, outcome: Outcome) -> Outcome {
    let (path, is_empty) = (&copy.path, outcome.is_ok() && summary.total() == 0);
    if copy.is_moment {
        return match is_empty {
            true => Err(Failure::Failed(format!("that moment has no {selected}"))),
            false => summary.report(outcome, "restore", "restored"),
        };
    }
    if is_empty {
        return Err(Failure::Failed(format!(
            "{path}: the backup has no {selected}; for older backups, see `synod backups list`"
        )));
    }
    // A location does not tell which of its backups was used.
    let printed = writeln!(std::io::stdout(), "read {path}").map_err(Failure::from);
    summary.report(outcome, "restore", "restored").and(printed)
}

fn concerns_one_key(error: &ClientError) -> bool {
    use RequestError::{Refused, TooLarge};
    matches!(error, ClientError::Request(TooLarge | Refused(Refusal::EmptyKey)))
}

pub fn progress_meter() -> ProgressMeter {
    ProgressMeter::new("restoring", None, |keys| format!("{} keys", count(keys)))
}
