//! `synod minio`: one node from MinIO's command line and environment, so that it can replace that binary.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use clap::Args;
use synod_server::Builder;

use super::Outcome;
use super::failure::Failure;
use super::server::serve;

/// Run one S3 node with MinIO's arguments and variables (the default when the binary is named `minio`)
#[derive(Args, Debug)]
#[command(
    after_help = "It reads MINIO_ROOT_USER, MINIO_ROOT_PASSWORD, MINIO_DOMAIN and MINIO_DEFAULT_BUCKETS. Other variables
are ignored with a warning, or rejected if they ask for a feature that Synod does not have.

Example:
  MINIO_ROOT_USER=app MINIO_ROOT_PASSWORD=change-me synod minio server /data"
)]
pub struct Minio {
    /// MinIO's command
    #[arg(value_parser = ["server"])]
    command: String,
    /// The data is stored in DIR/.synod, and each empty directory in DIR becomes a bucket
    #[arg(value_name = "DIR", env = "MINIO_VOLUMES")]
    directory: PathBuf,
    /// Address of the S3 port
    #[arg(long, value_name = "HOST:PORT", env = "MINIO_ADDRESS", default_value = ":9000")]
    address: String,
    /// Use TLS if this directory has public.crt and private.key [default: ~/.minio/certs]
    #[arg(short = 'S', long, value_name = "DIR")]
    certs_dir: Option<PathBuf>,
    /// Ignored: the console is on the client port
    #[arg(long, value_name = "HOST:PORT")]
    console_address: Option<String>,
    /// Do not warn of ignored settings
    #[arg(long)]
    quiet: bool,
    /// These change only MinIO's log
    #[arg(long = "json", alias = "anonymous", hide = true, action = clap::ArgAction::Count)]
    _log_flags: u8,
    /// Flags of `synod server`
    #[arg(last = true, value_name = "FLAG")]
    server_flags: Vec<OsString>,
}

impl Minio {
    pub fn run(self) -> Outcome {
        self.check_settings()?;
        let mut buckets = self.prepared_buckets()?;
        buckets.extend(variable("MINIO_DEFAULT_BUCKETS").map(|list| list.replace([' ', ';'], ",")));
        let (id, secret) = root_key(&self.directory.join(".synod-has-key"))?;
        let host = if self.address.starts_with(':') { "0.0.0.0" } else { "" };
        let mut builder = Builder::standalone()
            .set_text("data", self.directory.join(".synod"))?
            .set_text("listen-s3", format!("{host}{}", self.address))?
            .set_text("s3-access-key", id)?
            .set_text("s3-secret-key", secret)?
            .set_text("s3-buckets", buckets.join(","))?
            .set_text("s3-like-minio", "true")?
            .set_text("keep-history", "24h")?
            .set_text("jobs", "false")?;
        if let Some(domains) = variable("MINIO_DOMAIN") {
            builder = builder.set_text("s3-domains", domains)?;
        }
        let certs =
            self.certs_dir.or(variable("HOME").map(|own| Path::new(&own).join(".minio/certs")));
        builder = match certs.filter(|certs| certs.join("public.crt").exists()) {
            Some(certs) => builder
                .set_text("cert", certs.join("public.crt"))?
                .set_text("key", certs.join("private.key"))?,
            None => builder.set_text("insecure", "true")?,
        };
        serve(builder.args([vec![self.command.into()], self.server_flags].concat())?, false)
    }

    fn check_settings(&self) -> Outcome {
        let mut ignored =
            Vec::from_iter(self.console_address.iter().map(|_| "--console-address".to_owned()));
        for (name, value) in std::env::vars_os() {
            let name = name.to_string_lossy();
            let Some(setting) = name.strip_prefix("MINIO_") else { continue };
            if is_unsupported(setting, &value.to_string_lossy()) {
                return Err(Failure::WrongUse(format!(
                    "{name} asks for a feature that Synod does not have; see docs/guides/s3.md"
                )));
            } else if !USED.split(' ').any(|used| used == setting.trim_end_matches("_FILE")) {
                ignored.push(name.to_string());
            }
        }
        if !ignored.is_empty() && !self.quiet {
            eprintln!("synod: warning: these settings have no effect: {}", ignored.join(", "));
        }
        Ok(())
    }

    /// Start scripts create buckets with `mkdir`. Files there would not be served, so they are refused.
    fn prepared_buckets(&self) -> Result<Vec<String>, Failure> {
        let shown = self.directory.display().to_string();
        if ["://", "...", " /"].iter().any(|several| shown.contains(several)) {
            return Err(Failure::WrongUse(format!(
                "{shown} is not one local directory; start a cluster with `synod server`"
            )));
        }
        let failed =
            |error: std::io::Error| Failure::Failed(format!("cannot use {shown}: {error}"));
        fs::create_dir_all(&self.directory).map_err(failed)?;
        let mut buckets = Vec::new();
        for entry in fs::read_dir(&self.directory).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            let (name, path) = (entry.file_name().to_string_lossy().into_owned(), entry.path());
            let is_bucket = path.is_dir() && !name.starts_with('.') && name != "lost+found";
            if name == ".minio.sys"
                || (is_bucket && fs::read_dir(path).map_err(failed)?.next().is_some())
            {
                return Err(Failure::Failed(format!(
                    "{shown} has data in {name:?} that Synod cannot read: start on an empty \
                     directory, and copy the buckets with `mc mirror`"
                )));
            } else if is_bucket {
                buckets.push(name);
            }
        }
        Ok(buckets)
    }
}

/// The marker file keeps a forgotten variable from opening existing data to the default key.
fn root_key(marker: &Path) -> Result<(String, String), Failure> {
    for [id, secret] in
        [["MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD"], ["MINIO_ACCESS_KEY", "MINIO_SECRET_KEY"]]
    {
        match (credential(id)?, credential(secret)?) {
            (Some(id), Some(secret)) => {
                fs::write(marker, "").map_err(|error| {
                    Failure::Failed(format!("cannot write {}: {error}", marker.display()))
                })?;
                return Ok((id, secret));
            }
            (None, None) => {}
            _ => return Err(Failure::WrongUse(format!("{id} and {secret} need each other"))),
        }
    }
    if marker.exists() {
        return Err(Failure::WrongUse(
            "this node has a key: set MINIO_ROOT_USER and MINIO_ROOT_PASSWORD".into(),
        ));
    }
    eprintln!(
        "synod: WARNING: the default key is minioadmin; set MINIO_ROOT_USER and its password"
    );
    Ok(("minioadmin".into(), "minioadmin".into()))
}

/// `NAME_FILE` is a path, or the name of a Docker secret.
fn credential(name: &str) -> Result<Option<String>, Failure> {
    let Some(file) = variable(&format!("{name}_FILE")) else { return Ok(variable(name)) };
    let text = fs::read_to_string(&file)
        .or_else(|_| fs::read_to_string(Path::new("/run/secrets").join(&file)));
    let text = text.map_err(|error| Failure::Failed(format!("cannot read {file}: {error}")))?;
    Ok(Some(text.trim().to_owned()))
}

fn variable(name: &str) -> Option<String> {
    let value = std::env::var_os(name).filter(|value| !value.is_empty())?;
    Some(value.to_string_lossy().into_owned())
}

/// Whether ignoring it would drop a protection, or events that something waits for.
fn is_unsupported(setting: &str, value: &str) -> bool {
    match (setting, value) {
        (_, "") | ("API_CORS_ALLOW_ORIGIN", "*") | ("API_ROOT_ACCESS", "on") => false,
        ("API_CORS_ALLOW_ORIGIN" | "API_ROOT_ACCESS", _) => true,
        _ => value != "off" && UNSUPPORTED.split(' ').any(|prefix| setting.starts_with(prefix)),
    }
}

const USED: &str =
    "ROOT_USER ROOT_PASSWORD ACCESS_KEY SECRET_KEY DOMAIN DEFAULT_BUCKETS VOLUMES ADDRESS";
const UNSUPPORTED: &str = "AUDIT_ CONFIG IDENTITY_ KMS_ NOTIFY_ POLICY_";
