//! Generates self-signed certificates where etcd stores them, such as `fixtures/client/cert.pem` in the
//! data directory. To authenticate the node, a client uses that file as its CA.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, KeyPair};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use synod_base::address::host_and_port;
use synod_client::tls::{certified_key, provider};
use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert};

use super::{IdentityFiles, TlsError};

/// What a certificate is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Port {
    Client,
    Peer,
}

/// The certificate that this data folder has for a port at these addresses. It is made if there is none, or
/// none that is valid for another month.
pub fn self_signed(
    data: &Path,
    port: Port,
    addresses: &[String],
    years: u32,
) -> Result<IdentityFiles, TlsError> {
    let (folder, files) = (directory(data, port), self_signed_files(data, port));
    if is_usable(&files) {
        return Ok(files);
    }
    make(&folder, &files, addresses, years)
        .map_err(|error| TlsError::NotMade { path: folder, what: error.to_string() })?;
    tracing::info!("generated a self-signed certificate: {}", files.certificate.display());
    Ok(files)
}

/// Where a data directory keeps the self-signed certificate of a port.
pub fn self_signed_files(data: &Path, port: Port) -> IdentityFiles {
    let folder = directory(data, port);
    IdentityFiles { certificate: folder.join("cert.pem"), key: folder.join("key.pem") }
}

fn directory(data: &Path, port: Port) -> PathBuf {
    data.join("fixtures").join(match port {
        Port::Client => "client",
        Port::Peer => "peer",
    })
}

/// Whether this data directory has a self-signed certificate for clients that is not valid for `host`.
pub fn self_signed_lacks(data: &Path, host: &str) -> bool {
    let lacks = || {
        let pem = fs::read(data.join("fixtures/client/cert.pem")).ok()?;
        let der = CertificateDer::from_pem_slice(&pem).ok()?;
        let (certificate, name) =
            (EndEntityCert::try_from(&der).ok()?, ServerName::try_from(host).ok()?);
        Some(certificate.verify_is_valid_for_subject_name(&name).is_err())
    };
    lacks() == Some(true)
}

fn is_usable(files: &IdentityFiles) -> bool {
    let (Ok(certificate), Ok(key)) = (fs::read(&files.certificate), fs::read(&files.key)) else {
        return false;
    };
    let Ok(certified) = certified_key(&certificate, &key) else { return false };
    let in_a_month = UnixTime::now().as_secs() + MONTH.as_secs();
    let is_valid = || {
        let certificate = certified.end_entity_cert().ok()?;
        let itself = [anchor_from_trusted_cert(certificate).ok()?];
        let certificate = EndEntityCert::try_from(certificate).ok()?;
        let verified = certificate.verify_for_usage(
            provider().signature_verification_algorithms.all,
            &itself,
            &[],
            UnixTime::since_unix_epoch(Duration::from_secs(in_a_month)),
            KeyUsage::server_auth(),
            None,
            None,
        );
        verified.ok().map(drop)
    };
    is_valid().is_some()
}

fn make(
    folder: &Path,
    files: &IdentityFiles,
    addresses: &[String],
    years: u32,
) -> std::io::Result<()> {
    let mut hosts = vec!["localhost".to_owned(), "127.0.0.1".to_owned(), "::1".to_owned()];
    for address in addresses {
        let host = host_and_port(address).rsplit_once(':').map_or("", |(host, _)| host);
        let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
        if !host.is_empty() && !hosts.contains(&host) {
            hosts.push(host);
        }
    }
    let mut parameters = CertificateParams::new(hosts).map_err(std::io::Error::other)?;
    parameters.distinguished_name.remove(DnType::CommonName);
    parameters.distinguished_name.push(DnType::OrganizationName, "synod");
    // Peers show theirs on both sides.
    parameters.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let now = SystemTime::now();
    parameters.not_before = now.into();
    parameters.not_after = (now + YEAR * years).into();
    let key = KeyPair::generate().map_err(std::io::Error::other)?;
    let certificate = parameters.self_signed(&key).map_err(std::io::Error::other)?;
    write(folder, files, &certificate.pem(), &key.serialize_pem())
}

fn write(
    folder: &Path,
    files: &IdentityFiles,
    certificate: &str,
    key: &str,
) -> std::io::Result<()> {
    fs::create_dir_all(folder)?;
    fs::write(&files.certificate, certificate)?;
    // Another one may have been readable for all.
    drop(fs::remove_file(&files.key));
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&files.key)?;
    file.write_all(key.as_bytes())
}

const MONTH: Duration = Duration::from_hours(30 * 24);
const YEAR: Duration = Duration::from_hours(365 * 24);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_kept_until_its_last_month() {
        let data = tempfile::tempdir().unwrap();
        let make = |years| {
            let files = self_signed(data.path(), Port::Client, &["10.1.2.3:1".into()], years);
            fs::read(files.unwrap().certificate).unwrap()
        };
        let first = make(0);
        let second = make(1);
        assert_ne!(first, second);
        assert_eq!(make(1), second);
        let key = data.path().join("fixtures/client/key.pem");
        assert_eq!(
            std::os::unix::fs::MetadataExt::mode(&fs::metadata(key).unwrap()) & 0o777,
            0o600
        );
    }
}
