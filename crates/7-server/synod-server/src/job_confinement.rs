//! Which local files a node or a dedicated worker keeps from jobs. `synod-jobs` enforces it.

use std::path::PathBuf;

use synod_jobs::input::Confinement;
use synod_net::tls::TlsOptions;
use synod_protocol::SettingKind;

use crate::config::{flags, settings};
use crate::data_folder::{DataFolder, is_node_state};
use crate::{ExtraOptions, ServerOptions};

pub(crate) fn of_node(
    options: &ServerOptions,
    extra: &ExtraOptions,
    folder: &DataFolder,
) -> Confinement {
    let directories = extra.settings.value(&settings::JOB_DIRECTORIES);
    let mut confinement = of_worker(&options.client_tls, directories);
    let protected = &mut confinement.protected;
    protected.extend(private_keys(&options.peer_tls));
    protected.extend(options.jwt.as_ref().and_then(|jwt| jwt.private_key.clone()));
    // They may be links to other disks.
    protected.extend(folder.state_paths());
    protected.extend(extra.backups.as_ref().map(|schedule| PathBuf::from(&schedule.location)));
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

pub(crate) fn of_worker(tls: &TlsOptions, directories: Option<Vec<PathBuf>>) -> Confinement {
    // It has the arguments, the environment and the memory of processes.
    let mut protected = vec![PathBuf::from("/proc")];
    protected.extend(private_keys(tls));
    protected.extend(TOKEN_VARIABLES.iter().filter_map(std::env::var_os).map(PathBuf::from));
    Confinement { directories, protected, is_protected: Some(is_node_state), ..Default::default() }
}

fn private_keys(tls: &TlsOptions) -> impl Iterator<Item = PathBuf> {
    tls.identity.iter().chain(&tls.own_client_identity).map(|files| files.key.clone())
}

const TOKEN_VARIABLES: [&str; 2] =
    ["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"];
