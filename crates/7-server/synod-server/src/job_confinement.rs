//! Which local files a node or a dedicated worker keeps from jobs. `synod-jobs` enforces it.

use std::path::{Path, PathBuf};

use synod_jobs::input::{Confinement, SandboxOptions};
use synod_net::tls::TlsOptions;
use synod_protocol::SettingKind;

use crate::config::{flags, settings};
use crate::data_folder::{DataFolder, is_data_directory, is_node_state};
use crate::{ExtraOptions, ServerOptions};

pub(crate) fn of_node(
    options: &ServerOptions,
    extra: &ExtraOptions,
    folder: &DataFolder,
) -> Confinement {
    let directories = extra.settings.value(&settings::JOB_DIRECTORIES);
    let has_sandbox = extra.settings.value(&settings::JOB_SANDBOX);
    let mut confinement = of_worker(&options.client_tls, directories, has_sandbox);
    let mut keys = Vec::from_iter(private_keys(&options.peer_tls));
    keys.extend(options.jwt.as_ref().and_then(|jwt| jwt.private_key.clone()));
    if let Some(sandbox) = &mut confinement.sandbox {
        sandbox.is_required |= options.peer_tls.is_on() || !keys.is_empty();
    }
    let protected = &mut confinement.protected;
    protected.extend(keys);
    // They may be links to other disks.
    protected.extend(folder.state_paths());
    protected.extend(extra.backups.as_ref().map(|schedule| PathBuf::from(&schedule.location)));
    if extra.backups.as_ref().is_some_and(|schedule| schedule.location.starts_with("s3")) {
        let tokens = ["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"];
        // Kubernetes replaces the tokens, so their directories are protected.
        let tokens = tokens.into_iter().filter_map(std::env::var_os);
        protected.extend(tokens.filter_map(|file| Path::new(&file).parent().map(Path::to_owned)));
    }
    protected.extend_from_slice(&extra.config_files);
    let audit_log = extra.settings.value(&settings::AUDIT_LOG);
    protected.extend(audit_log.as_deref().map(synod_net::audit::rotated_path));
    for setting in flags::declared(&extra.protocols) {
        if matches!(setting.kind, SettingKind::Text { value_name: "FILE", .. }) {
            protected.extend(extra.settings.get_os(setting).map(PathBuf::from));
        }
    }
    confinement
}

pub(crate) fn of_worker(
    tls: &TlsOptions,
    directories: Option<Vec<PathBuf>>,
    has_sandbox: Option<bool>,
) -> Confinement {
    // It has the arguments, the environment and the memory of processes.
    let mut protected = vec![PathBuf::from("/proc")];
    protected.extend(private_keys(tls));
    protected.extend(std::env::var_os("SYNOD_CLIENT_CONFIG").map(PathBuf::from));
    let is_required = has_sandbox == Some(true) || tls.is_on();
    let sandbox = SandboxOptions { is_required, has_users: true, is_data_directory };
    Confinement {
        directories,
        protected,
        is_protected: Some(|path| is_node_state(path) || is_private_key(path)),
        forbids_commands: false,
        sandbox: has_sandbox.unwrap_or(true).then_some(sandbox),
    }
}

/// Recognizes the PEM keys of other nodes and of clients, whose paths this process does not know.
fn is_private_key(path: &Path) -> bool {
    let begins_key =
        |line: &str| line.starts_with("-----BEGIN ") && line.ends_with("PRIVATE KEY-----");
    path.metadata().is_ok_and(|file| file.is_file() && (1..=MAX_KEY_BYTES).contains(&file.len()))
        && std::fs::read(path).is_ok_and(|bytes| {
            String::from_utf8_lossy(&bytes).lines().map(str::trim).any(begins_key)
        })
}

fn private_keys(tls: &TlsOptions) -> impl Iterator<Item = PathBuf> {
    tls.identity.iter().chain(&tls.own_client_identity).map(|files| files.key.clone())
}

/// Enough for a key with a chain of certificates.
const MAX_KEY_BYTES: u64 = 64 << 10;
