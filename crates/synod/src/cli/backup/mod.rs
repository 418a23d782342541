//! `synod backups`: backups of everything in a cluster. Files are read and written on a blocking thread.

pub mod bar;
mod copy;
mod directory;
mod draft;
mod key_selection;
mod keys;
mod moment;
mod queue;
mod restore;
mod room;
mod standby;
mod table;
mod topic;

use std::io::Write;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::json;
use synod::client::{Kv, Remote};
use synod::kv::Change;
use synod_archive::{
    BackupError, BackupKey, BackupRequest, Collected, Download, LAST_BACKUP_KEY, Listed, Location,
    Manifest, PARTIAL_BACKUP_KEY, Reader, Trigger,
};
use synod_base::readable::counted;

use super::Outcome;
use super::connect::{Cluster, block_on};
use super::dates::Date;
use super::failure::Failure;
use super::output::{plain, print_table, size};
use super::partitions::heading;
use bar::Bar;

/// Back up a whole cluster, and list, verify or restore backups
#[derive(Args, Debug)]
#[command(
    after_help = "A backup has the key-value store, users, tables, Redis keys, topics and files at one moment.
A LOCATION is a directory or s3://BUCKET/PREFIX. For a schedule, see `synod server --backup-to`.

Examples:
  synod backups create backups
  synod backups restore backups --data new      then: synod server --data new"
)]
pub struct Backup {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Back up a running cluster into a new file
    #[command(after_help = "Examples:
  synod backups create s3://bucket/synod
  synod backups create backups --incremental --key-file backup.key
  synod backups create backups --stale --endpoints 10.0.0.1:2379")]
    Create {
        /// Directory or s3://BUCKET/PREFIX
        location: String,
        /// Take what the running nodes have, even without a majority; recent writes may be missing
        #[arg(long)]
        stale: bool,
        /// Store only what the last incremental backup there lacks; the data goes to LOCATION/pieces
        #[arg(long)]
        incremental: bool,
        #[command(flatten)]
        key_file: KeyFile,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// List the backups in a location, oldest first
    #[command(after_help = "Example:\n  synod backups list backups")]
    List {
        /// Directory or s3://BUCKET/PREFIX
        location: String,
        /// Print one JSON object per backup
        #[arg(long)]
        json: bool,
        /// List only the times that the continuous backup can restore
        #[arg(long)]
        times: bool,
        #[command(flatten)]
        key_file: KeyFile,
    },
    /// Check that a backup is complete and undamaged, or all files of a continuous backup
    #[command(after_help = "Example:\n  synod backups verify backups")]
    Verify {
        /// Backup file, or a location for its newest backup
        backup: String,
        /// Print a JSON object
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        key_file: KeyFile,
    },
    /// Delete the pieces that no incremental backup needs any longer
    #[command(after_help = "Example:\n  synod backups prune backups --keep 7")]
    Prune {
        /// Directory or s3://BUCKET/PREFIX
        location: String,
        /// First delete all but the newest N backups of each cluster and key, manual or scheduled
        #[arg(long, value_name = "N")]
        keep: Option<NonZeroUsize>,
        #[command(flatten)]
        key_file: KeyFile,
    },
    Restore(Box<restore::Restore>),
    Follow(standby::Follow),
    Lag(standby::Lag),
    Promote(Box<standby::Promote>),
}

#[derive(Args, Debug)]
struct KeyFile {
    /// File with the key of encrypted backups, from `openssl rand -hex 32`
    #[arg(long, value_name = "PATH")]
    key_file: Option<PathBuf>,
}

impl KeyFile {
    fn read(&self) -> Result<Option<BackupKey>, Failure> {
        let Some(path) = &self.key_file else { return Ok(None) };
        let failed = |why| Failure::Failed(format!("--key-file {}: {why}", path.display()));
        BackupKey::read(path).map(Some).map_err(failed)
    }
}

impl Backup {
    pub fn is_offline(&self) -> bool {
        match &self.command {
            Command::Create { .. } => false,
            Command::List { .. } | Command::Verify { .. } | Command::Prune { .. } => true,
            Command::Follow(_) | Command::Lag(_) | Command::Promote(_) => true,
            Command::Restore(restore) => restore.is_of_member(),
        }
    }

    pub fn run(self) -> Outcome {
        match self.command {
            Command::Create { location, stale, incremental, key_file, cluster } => {
                let key = key_file.read()?;
                block_on(async {
                    create(&cluster.connect()?, &location, key, stale, incremental).await
                })
            }
            Command::List { location, json, times: true, .. } => {
                moment::list_ranges(&location, json)
            }
            Command::List { location, json, key_file, .. } => {
                list(&location, key_file.read()?, json)
            }
            Command::Prune { location, keep, key_file } => prune(&location, keep, key_file.read()?),
            Command::Verify { backup, json, key_file } => {
                // Its errors say what can still be restored, so they come first.
                let ranges = moment::verify_chains(&backup, key_file.read()?)?;
                let ranges = ranges
                    .iter()
                    .map(|range| [range.first_ms, range.last_ms].map(moment::time_text));
                let (path, manifest) = verify(&backup, key_file.read()?)?;
                warn_if_stale(&manifest);
                if json {
                    return super::output::print_objects([json!({
                        "path": path, "time": time_of(&manifest), "revision": manifest.revision,
                        "stale": manifest.is_stale, "partial": manifest.is_partial(),
                        "gaps": manifest.gaps(), "times": Vec::from_iter(ranges),
                    })]);
                }
                let mut out = std::io::stdout().lock();
                writeln!(out, "{path} is intact: {}", contents(&manifest))?;
                for [from, to] in ranges {
                    writeln!(out, "the continuous backup is intact from {from} to {to}")?;
                }
                Ok(())
            }
            Command::Restore(command) => command.run(),
            Command::Follow(command) => command.run(),
            Command::Lag(command) => command.run(),
            Command::Promote(command) => command.run(),
        }
    }
}

async fn create(
    remote: &Remote,
    location: &str,
    key: Option<BackupKey>,
    stale: bool,
    incremental: bool,
) -> Outcome {
    let (mut attempt, mut may_fail_over) = (0, true);
    let Listed { path, bytes, manifest } = loop {
        attempt += 1;
        let (remote, target, key) = (remote.clone(), location.to_owned(), key.clone());
        let saved = blocking(move || {
            let (mut bar, mut has_started) = (Bar::new("backing up"), false);
            let mut progress = |done, all| {
                has_started = true;
                bar.show(done, all);
            };
            let saved = Location::open(&target).and_then(|target| {
                let target = target.with_key(key).with_owner(remote.clone());
                if incremental {
                    let source = |request| Download::of_views(&remote, &request);
                    return target.save_incremental(&source, stale, Trigger::Manual, &mut progress);
                }
                let request = if stale { BackupRequest::Stale } else { BackupRequest::Consistent };
                target.save(Download::start(&remote, &request), Trigger::Manual, &mut progress)
            });
            (saved, has_started)
        });
        match saved.await? {
            (Ok(saved), _) => break saved,
            // The node itself retries everything up to the start. So that is repeated only once, in case
            // the node is the one that is cut off.
            (Err(error @ BackupError::Unavailable(_)), has_started)
                if attempt < MAX_ATTEMPTS
                    && (has_started || std::mem::take(&mut may_fail_over)) =>
            {
                eprintln!("synod: {error}; starting again");
            }
            (Err(error @ BackupError::Unavailable(_)), _) if !stale => {
                let advice =
                    "if a majority is lost for good, --stale saves what the running nodes have";
                return Err(Failure::Failed(format!("{error}; {advice}")));
            }
            (Err(error), _) => return Err(failure(location, error)),
        }
    };
    let manifest = manifest.map_err(|error| failure(&path, error))?;
    warn_if_stale(&manifest);
    if !stale {
        let time = (manifest.time_ms / 1000).to_string();
        let change = match manifest.is_partial() {
            true => Change::new().put(PARTIAL_BACKUP_KEY, time),
            false => Change::new().put(LAST_BACKUP_KEY, time).delete(PARTIAL_BACKUP_KEY),
        };
        if let Err(error) = remote.txn(change.into_txn()).await {
            eprintln!("synod: the backup is saved, but the cluster has not recorded it: {error}");
        }
    }
    writeln!(std::io::stdout(), "saved {} to {path}: {}", size(bytes), contents(&manifest))?;
    // A script must not take a partial backup for a complete one.
    if manifest.gaps().is_empty() { Ok(()) } else { Err(Failure::Code(1)) }
}

fn prune(location: &str, keep: Option<NonZeroUsize>, key: Option<BackupKey>) -> Outcome {
    let (failed, mut out) = (|error| failure(location, error), std::io::stdout().lock());
    let has_key = key.is_some();
    let opened = Location::open(location).map_err(failed)?.with_key(key);
    let pruned = opened.prune_all(keep.map_or(usize::MAX, NonZeroUsize::get)).map_err(failed)?;
    for (path, error) in pruned.damaged {
        eprintln!("synod: warning: {} does not count for --keep: {error}", plain(&path));
    }
    let unverified = counted(pruned.other_key_count, "old backup");
    if pruned.other_key_count > 0 && has_key {
        eprintln!(
            "synod: warning: kept {unverified} with another key; give that key to prune them"
        );
    }
    for path in pruned.deleted {
        writeln!(out, "deleted {}", plain(&path))?;
    }
    match opened.delete_unused_pieces().map_err(failed)? {
        Collected::Deleted { count, bytes } => {
            writeln!(out, "deleted {}, {}", counted(count, "unused piece"), size(bytes))?;
            if pruned.other_key_count > 0 && !has_key {
                return Err(Failure::Failed(format!(
                    "kept {unverified}, because the newer ones are encrypted and cannot be \
                     verified; give --key-file"
                )));
            }
            Ok(())
        }
        Collected::Postponed => Err(Failure::Failed(format!(
            "no piece was deleted, because a backup to {location} is running, or was killed in the \
             last 30 minutes; try again later"
        ))),
    }
}

fn list(location: &str, key: Option<BackupKey>, json: bool) -> Outcome {
    let all = Location::open(location).and_then(|opened| opened.with_key(key).list());
    let (mut out, mut lines) = (std::io::stdout().lock(), heading("BACKUP TIME SIZE CONTENTS"));
    for Listed { path, bytes, manifest } in all.map_err(|error| failure(location, error))? {
        let known = manifest.as_ref().ok();
        if json {
            let tables = known.map(|own| &own.capture.catalog.tables);
            let object = json!({
                "path": path, "bytes": bytes, "time": known.map(time_of),
                "revision": known.map(|own| own.revision), "stale": known.map(|own| own.is_stale),
                "partial": known.map(Manifest::is_partial), "gaps": known.map(Manifest::gaps),
                "tables": tables.map(|all| Vec::from_iter(all.iter().map(|table| &table.name))),
                "error": manifest.as_ref().err().map(ToString::to_string),
            });
            writeln!(out, "{object}")?;
        }
        let what = manifest.as_ref().map_or_else(ToString::to_string, contents);
        lines.push(vec![plain(&path), known.map_or("?".into(), time_of), size(bytes), what]);
    }
    if !json {
        print_table(&mut out, &lines)?;
        moment::list_ranges(location, false)?;
    }
    Ok(())
}

/// Reads a backup to its end. Returns its path and manifest.
fn verify(backup: &str, key: Option<BackupKey>) -> Result<(String, Manifest), Failure> {
    let path = match Location::find_backup(backup) {
        // Verifying changes nothing, so it need not ask.
        Err(BackupError::Ambiguous(mut paths)) => {
            let newest = paths.pop().unwrap_or_default();
            let others = plain(&paths.join(" "));
            eprintln!("synod: warning: the backups of other clusters are not verified: {others}");
            newest
        }
        found => found.map_err(|error| failure(backup, error))?,
    };
    let (mut reader, path, bytes) = open(&path, key)?;
    let mut bar = Bar::new("verifying");
    while reader.next_record().map_err(|error| failure(&path, error))?.is_some() {
        bar.show(reader.offset(), bytes);
    }
    Ok((path, reader.manifest))
}

fn open(backup: &str, key: Option<BackupKey>) -> Result<(Reader, String, u64), Failure> {
    let path = Location::find_backup(backup).map_err(|error| failure(backup, error))?;
    Location::open_backup_with(&path, key).map_err(|error| failure(&path, error))
}

/// Says what a stale or partial backup lacks.
pub fn warn_if_stale(manifest: &Manifest) {
    if manifest.is_partial() || manifest.capture.partitions.iter().any(|own| own.is_damaged()) {
        eprintln!(
            "synod: warning: this is a partial copy; missing partitions are restored empty, and \
             damaged ones stay quarantined until `synod give-up`"
        );
        manifest.gaps().iter().for_each(|gap| eprintln!("synod: warning: {gap}"));
    }
    if !manifest.is_stale {
        return;
    }
    eprintln!(
        "synod: warning: this is what single replicas had applied; recent writes may be missing, and a \
         transaction over several partitions may be incomplete"
    );
    for table in &manifest.capture.catalog.tables {
        let missing = Vec::from_iter(manifest.missing(table).iter().map(ToString::to_string));
        if !missing.is_empty() {
            eprintln!(
                "synod: warning: there was no replica of {} of table {}: {}",
                counted(missing.len(), "partition"),
                table.name,
                missing.join(", ")
            );
        }
    }
}

fn contents(manifest: &Manifest) -> String {
    let tables = counted(manifest.capture.catalog.tables.len(), "table");
    let stale = if manifest.is_stale { ", stale" } else { "" };
    let partial = if manifest.is_partial() { ", partial" } else { "" };
    format!("revision {}, {tables}{stale}{partial}", manifest.revision)
}

fn time_of(manifest: &Manifest) -> String {
    Date::of(Duration::from_millis(manifest.time_ms)).for_programs()
}

/// Names the file or location, unless the cluster is at fault.
pub fn failure(name: &str, error: BackupError) -> Failure {
    match error {
        BackupError::Refused(error) => error.into(),
        BackupError::Unavailable(_) => Failure::Failed(error.to_string()),
        error => Failure::Failed(format!("{name}: {error}")),
    }
}

/// Runs `work` on another thread, while the runtime serves the connections.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    tokio::task::spawn_blocking(work).await.map_err(|error| Failure::Failed(error.to_string()))
}

/// A backup starts again if a node that it reads from fails.
const MAX_ATTEMPTS: u32 = 5;
