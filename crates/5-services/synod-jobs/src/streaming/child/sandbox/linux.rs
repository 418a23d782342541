//! Applies a plan between `fork` and `exec`. Landlock guards the contents and names of files. Their modes and
//! owners are guarded by read-only mounts or, without a mount namespace, by a seccomp filter.

use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::{fs, io};

use landlock::{
    ABI, Access, AccessFs, BitFlags, CompatLevel, Compatible, PathBeneath, Ruleset, RulesetAttr,
    RulesetCreatedAttr, Scope,
};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use rustix::thread::{CapabilitySet, capabilities, set_capabilities, set_no_new_privs};

use super::namespace::Namespace;
use super::{Grant, Mount, Plan, seccomp, system_calls};
use crate::error::is_resource_exhausted;

/// The first version that can forbid truncation.
const VERSION: ABI = ABI::V3;

/// Fails with `Unsupported` if the kernel cannot confine.
pub(super) fn confine(command: &mut Command, plan: &Plan) -> io::Result<()> {
    let ruleset = ruleset(&plan.grants)?;
    let folder = command.get_current_dir().unwrap_or(Path::new("/"));
    let mut namespace = plan.mounts.as_ref().map(|own| Namespace::new(own, folder)).transpose()?;
    let filter = plan.needs_filter.then(seccomp::filter).transpose()?;
    before_exec(command, move || {
        namespace.as_mut().map_or(Ok(()), Namespace::enter)?;
        drop_capabilities()?;
        // Otherwise `exec` would give the capabilities back to root.
        set_no_new_privs(true)?;
        system_calls::landlock_restrict_self(&ruleset)?;
        filter.as_deref().map_or(Ok(()), system_calls::set_seccomp_filter)
    });
    Ok(())
}

/// Containers, systemd and AppArmor forbid namespaces at different steps, so a child process tries them all.
pub(super) fn has_namespaces() -> io::Result<bool> {
    const SUCCEEDED: Errno = Errno::CANCELED;
    static KNOWN: OnceLock<bool> = OnceLock::new();
    if let Some(known) = KNOWN.get() {
        return Ok(*known);
    }
    let mounts = [("/proc".into(), Mount::Hidden), ("/proc/sys".into(), Mount::ReadOnly)];
    let mut namespace = Namespace::new(&mounts, Path::new("/"))?;
    let mut command = Command::new("/");
    before_exec(&mut command, move || namespace.enter().and(Err(SUCCEEDED.into())));
    match command.status() {
        Err(error)
            if is_resource_exhausted(&error) || error.kind() == io::ErrorKind::WouldBlock =>
        {
            Err(error)
        }
        ended => {
            let works = ended.is_err_and(|error| Errno::from_io_error(&error) == Some(SUCCEEDED));
            Ok(*KNOWN.get_or_init(|| works))
        }
    }
}

#[expect(unsafe_code, reason = "only a process with one thread can create a user namespace")]
fn before_exec(
    command: &mut Command,
    step: impl FnMut() -> io::Result<()> + Send + Sync + 'static,
) {
    // SAFETY: both callers only make system calls with prepared arguments. They neither allocate nor lock.
    unsafe { command.pre_exec(step) };
}

fn ruleset(grants: &[(PathBuf, Grant)]) -> io::Result<OwnedFd> {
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
    Option::from(ruleset).ok_or_else(|| io::ErrorKind::Unsupported.into())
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
