//! Confines commands with Landlock.
//!
//! Code between `fork` and `exec` would be unsafe, so a short-lived thread confines itself and starts the
//! command. Landlock lets the command trace that one thread, which shares the worker's memory. The process is
//! therefore not dumpable while the thread exists, and the command lacks the capability to override that.

use std::os::fd::{AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::{fs, io, thread};

use landlock::{
    ABI, Access, AccessFs, BitFlags, CompatLevel, Compatible, PathBeneath, Ruleset, RulesetAttr,
    RulesetCreated, RulesetCreatedAttr, Scope,
};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use rustix::process::{DumpableBehavior, dumpable_behavior, set_dumpable_behavior};
use rustix::thread::{CapabilitySet, capabilities, set_capabilities};
use synod_base::lock;

use super::Grant;
use crate::streaming::child::watchdog;

/// The first version that can forbid truncation.
const VERSION: ABI = ABI::V3;
/// Held while the process is not dumpable.
static STARTING: Mutex<()> = Mutex::new(());

/// Fails with `Unsupported`, before it calls `start`, if the kernel cannot confine.
pub(super) fn run_confined<T: Send>(
    grants: &[(PathBuf, Grant)],
    start: &(impl Fn() -> T + Sync),
) -> io::Result<T> {
    let ruleset = ruleset(grants)?;
    // It serves all commands, so the confined thread must not be the one that starts it.
    watchdog::prepare();
    let _starting = lock(&STARTING);
    let was_dumpable = dumpable_behavior()? == DumpableBehavior::Dumpable;
    set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
    let confined = move || -> io::Result<(T, PathBuf)> {
        let entry = fs::canonicalize("/proc/thread-self")?;
        drop_capabilities()?;
        // This also sets `no_new_privs`, so `exec` does not give the capabilities back to root.
        ruleset.restrict_self().map_err(io::Error::other)?;
        Ok((start(), entry))
    };
    let (started, entry) = thread::scope(|scope| {
        let builder = thread::Builder::new().name("job-sandbox".to_owned());
        let joined = builder.spawn_scoped(scope, confined)?.join();
        joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })?;
    // `join` returns just before the kernel removes the thread.
    while entry.exists() {
        thread::yield_now();
    }
    if was_dumpable {
        set_dumpable_behavior(DumpableBehavior::Dumpable)?;
    }
    Ok(started)
}

fn ruleset(grants: &[(PathBuf, Grant)]) -> io::Result<RulesetCreated> {
    let mut ruleset = Ruleset::default()
        .set_compatibility(CompatLevel::HardRequirement)
        .handle_access(AccessFs::from_all(VERSION))
        .map_err(|error| io::Error::new(io::ErrorKind::Unsupported, error))?
        .set_compatibility(CompatLevel::BestEffort)
        .scope(Scope::Signal)
        .and_then(Ruleset::create)
        .map_err(io::Error::other)?
        .set_compatibility(CompatLevel::HardRequirement);
    for (path, grant) in grants {
        let Some(file) = open_unchanged(path)?.map(fs::File::from) else { continue };
        let Ok(metadata) = file.metadata() else { continue };
        let mut access = access_of(*grant);
        if !metadata.is_dir() {
            access &= AccessFs::from_file(VERSION);
        }
        if !access.is_empty() {
            ruleset = ruleset.add_rule(PathBeneath::new(file, access)).map_err(io::Error::other)?;
        }
    }
    Ok(ruleset)
}

/// `None` if the path is inaccessible, or has come to lead elsewhere since it was resolved.
fn open_unchanged(path: &Path) -> io::Result<Option<OwnedFd>> {
    let file = match rustix::fs::open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty()) {
        Ok(file) => file,
        Err(error @ (Errno::MFILE | Errno::NFILE | Errno::NOMEM)) => return Err(error.into()),
        Err(_) => return Ok(None),
    };
    let opened = fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
    Ok((opened == path).then_some(file))
}

fn access_of(grant: Grant) -> BitFlags<AccessFs> {
    match grant {
        Grant::List => AccessFs::ReadDir.into(),
        Grant::Read => AccessFs::from_read(VERSION),
        Grant::Write => AccessFs::from_all(VERSION) & !(AccessFs::MakeSym | AccessFs::Refer),
        Grant::All => AccessFs::from_all(VERSION),
    }
}

/// Root keeps only its access to other users' files, which Landlock limits.
fn drop_capabilities() -> io::Result<()> {
    let kept = CapabilitySet::DAC_OVERRIDE | CapabilitySet::FOWNER | CapabilitySet::CHOWN;
    let mut sets = capabilities(None)?;
    sets.effective &= kept;
    sets.permitted &= kept;
    sets.inheritable &= kept;
    Ok(set_capabilities(None, sets)?)
}
