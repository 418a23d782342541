//! Applies a plan between `fork` and `exec`. Landlock guards the contents and names of files. Only a mount
//! namespace guards their modes and owners.

use std::collections::BTreeMap;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::path::Path;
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

use super::namespace::{Namespace, c_string};
use super::{Grant, Mount, PidNamespace, Plan, Support, system_calls};
use crate::error::is_resource_exhausted;

/// The first version that can forbid truncation.
const VERSION: ABI = ABI::V3;

/// A command that gets a PID namespace must be spawned through the result.
pub(super) fn confine(command: &mut Command, plan: &Plan) -> io::Result<Option<PidNamespace>> {
    let mut handled = AccessFs::from_all(VERSION);
    if plan.limits_sockets {
        handled |= AccessFs::ResolveUnix;
    }
    let ruleset = ruleset(plan, handled)?;
    let mut late_rules = Vec::new();
    for (path, grant) in &plan.grants_on_new_mounts {
        late_rules.push((c_string(path)?, access_of(*grant, handled).bits()));
    }
    let folder = command.get_current_dir().unwrap_or(Path::new("/"));
    let namespaces = plan.mounts.as_ref().map(|mounts| Namespace::new(mounts, folder));
    let (mut namespace, processes) = namespaces.transpose()?.unzip();
    before_exec(command, move || {
        namespace.as_mut().map_or(Ok(()), Namespace::enter)?;
        for (path, access) in &late_rules {
            let mount = rustix::fs::open(&**path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
            system_calls::landlock_add_rule(&ruleset, &mount, *access)?;
        }
        drop_capabilities()?;
        // Otherwise `exec` would give the capabilities back to root.
        set_no_new_privs(true)?;
        system_calls::landlock_restrict_self(&ruleset)
    });
    Ok(processes.flatten())
}

/// What this machine offers to a strict or an open sandbox. Fails with `Unsupported` without Landlock.
pub(super) fn support(is_strict: bool) -> io::Result<Support> {
    let required = || Ruleset::default().set_compatibility(CompatLevel::HardRequirement);
    required()
        .handle_access(AccessFs::from_all(VERSION))
        .map_err(|error| io::Error::new(io::ErrorKind::Unsupported, error))?;
    Ok(Support {
        has_namespaces: has_namespaces(is_strict)?,
        has_scopes: required().scope(Scope::Signal | Scope::AbstractUnixSocket).is_ok(),
        can_limit_sockets: required().handle_access(AccessFs::ResolveUnix).is_ok(),
    })
}

/// Containers, systemd and AppArmor forbid namespaces at different steps, so a child process tries them all.
fn has_namespaces(is_strict: bool) -> io::Result<bool> {
    const SUCCEEDED: Errno = Errno::CANCELED;
    static KNOWN: [OnceLock<bool>; 2] = [OnceLock::new(), OnceLock::new()];
    let known = &KNOWN[usize::from(is_strict)];
    if let Some(known) = known.get() {
        return Ok(*known);
    }
    let mounts = BTreeMap::from([
        (if is_strict { "/" } else { "/proc" }.into(), Mount::Hidden),
        ("/proc/sys".into(), Mount::ReadOnly("/proc/sys".into())),
    ]);
    let tried = Namespace::new(&mounts, Path::new("/")).and_then(|(mut namespace, processes)| {
        let mut command = Command::new("/");
        before_exec(&mut command, move || namespace.enter().and(Err(SUCCEEDED.into())));
        match processes {
            Some(mut processes) => processes.spawn(&mut command).map(drop),
            None => command.status().map(drop),
        }
    });
    // A seccomp filter may kill the child instead of returning an error.
    let Err(error) = tried else { return Ok(*known.get_or_init(|| false)) };
    let errno = Errno::from_io_error(&error);
    // `NOSPC` means that `user.max_user_namespaces` or a similar limit is 0.
    if errno == Some(Errno::AGAIN) || (is_resource_exhausted(&error) && errno != Some(Errno::NOSPC))
    {
        return Err(error);
    }
    Ok(*known.get_or_init(|| errno == Some(SUCCEEDED)))
}

#[expect(unsafe_code, reason = "only a process with one thread can create a user namespace")]
fn before_exec(
    command: &mut Command,
    step: impl FnMut() -> io::Result<()> + Send + Sync + 'static,
) {
    // SAFETY: both callers only make system calls with prepared arguments. They neither allocate nor lock.
    unsafe { command.pre_exec(step) };
}

fn ruleset(plan: &Plan, handled: BitFlags<AccessFs>) -> io::Result<OwnedFd> {
    let mut scopes = BitFlags::from(Scope::Signal);
    if plan.limits_abstract_sockets {
        scopes |= Scope::AbstractUnixSocket;
    }
    let mut ruleset = Ruleset::default()
        .set_compatibility(CompatLevel::HardRequirement)
        .handle_access(handled)
        // The promise names the scopes that an older kernel lacks.
        .and_then(|ruleset| ruleset.set_compatibility(CompatLevel::BestEffort).scope(scopes))
        .and_then(Ruleset::create)
        .map_err(io::Error::other)?
        .set_compatibility(CompatLevel::HardRequirement);
    for (path, grant) in &plan.grants {
        let Some(file) = open_unchanged(path)?.map(fs::File::from) else { continue };
        let Ok(metadata) = file.metadata() else { continue };
        let mut access = access_of(*grant, handled);
        if !metadata.is_dir() {
            access &= AccessFs::from_file(VERSION) | AccessFs::ResolveUnix;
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

fn access_of(grant: Grant, handled: BitFlags<AccessFs>) -> BitFlags<AccessFs> {
    match grant {
        Grant::List => AccessFs::ReadDir.into(),
        Grant::Read => AccessFs::from_read(VERSION),
        Grant::Write => handled & !(AccessFs::MakeSym | AccessFs::Refer),
        Grant::All => handled,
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
