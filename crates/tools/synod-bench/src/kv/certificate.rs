//! A certificate for the client ports of all that are measured: what one costs depends on its kind of key.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use rcgen::{CertifiedKey, generate_simple_self_signed};

/// Its files, as PEM.
pub struct Certificate {
    pub certificate: PathBuf,
    pub key: PathBuf,
}

impl Certificate {
    /// A new one for this machine, with a key on the curve P-256.
    pub fn make(folder: &Path) -> Result<Certificate> {
        let files =
            Certificate { certificate: folder.join("cert.pem"), key: folder.join("key.pem") };
        let CertifiedKey { cert, signing_key } = generate_simple_self_signed(["127.0.0.1".into()])?;
        fs::write(&files.certificate, cert.pem())?;
        fs::write(&files.key, signing_key.serialize_pem())?;
        Ok(files)
    }

    /// What gives it to a server whose flags for the two files are these.
    pub fn flags(&self, [certificate, key]: [&str; 2]) -> [String; 4] {
        let path = |path: &Path| path.to_string_lossy().into_owned();
        [certificate.into(), path(&self.certificate), key.into(), path(&self.key)]
    }
}
