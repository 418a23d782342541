//! The files that programs need in order to run: the system's, and the installations on the worker's `PATH`.
//!
//! `/etc`, `/usr/local`, `/opt` and home directories often hold keys, so only parts of them are listed.

use std::path::{Path, PathBuf};
use std::{env, fs};

/// Some of the paths do not exist.
pub(super) fn readable() -> Vec<PathBuf> {
    let mut paths = Vec::from_iter(SYSTEM.split(' ').map(PathBuf::from));
    for entry in fs::read_dir("/etc").into_iter().flatten().flatten() {
        let name = entry.file_name();
        if ETC_PREFIXES.split(' ').any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            paths.push(entry.path());
        }
    }
    let variable = |name: &str| env::var_os(name).map(PathBuf::from);
    paths.extend(["JAVA_HOME", "VIRTUAL_ENV"].into_iter().filter_map(variable));
    paths.extend(installed_in_home().into_iter().map(|(_, path)| path));
    // Commands may call `hadoop`, which is a link to this program.
    paths.extend(env::current_exe().ok());
    let mut prefixes = Vec::from(["/", "/usr", "/usr/local"].map(PathBuf::from));
    let search_path = env::var_os("PATH").unwrap_or_default();
    for directory in env::split_paths(&search_path) {
        // A virtual environment links to an interpreter in another installation.
        if let Ok(python) = directory.join("python3").canonicalize() {
            prefixes.extend(python.ancestors().nth(2).map(Path::to_owned));
            paths.push(directory.join("python3"));
        }
        // Go needs its whole installation, which has another layout.
        if let Ok(go) = directory.join("go").canonicalize() {
            let root = go.ancestors().nth(2).filter(|root| root.join("src/runtime").is_dir());
            paths.extend(root.map(Path::to_owned));
        }
        prefixes.extend(directory.parent().map(Path::to_owned));
        paths.push(directory);
    }
    for prefix in prefixes {
        paths.extend(INSTALLATION.split(' ').map(|name| prefix.join(name)));
    }
    paths.retain(|path| path.is_absolute());
    paths
}

/// The names and paths of the installation's entries in `~/.local`, where `pip install --user` writes.
pub(super) fn installed_in_home() -> Vec<(&'static str, PathBuf)> {
    let Some(home) = env::var_os("HOME").map(PathBuf::from) else { return Vec::new() };
    let entries = INSTALLATION.split(' ').map(|name| (name, home.join(".local").join(name)));
    entries.filter(|(_, path)| path.exists()).collect()
}

const SYSTEM: &str = "/usr/share /usr/local/share /nix/store /sys/devices/system /sys/fs/cgroup \
                      /etc/ssl/certs /etc/ssl/cert.pem /etc/ssl/openssl.cnf /etc/pki/ca-trust \
                      /var/lib/gems /etc/R /etc/gitconfig /etc/gitattributes";
const ETC_PREFIXES: &str = "alternatives crypto-policies fonts gai.conf group host.conf hostname \
                            hosts java ld.so ld-musl locale localtime mime.types nsswitch.conf \
                            os-release passwd perl php protocols python resolv.conf services \
                            timezone";
/// The last three are those of virtual environments and of pyenv.
const INSTALLATION: &str = "bin sbin include lib lib32 lib64 libexec pyvenv.cfg version versions";
