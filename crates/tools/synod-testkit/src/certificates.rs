//! Certificates for a test, made by it: an authority, and what it signs.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};

/// An authority. Its certificate lies in a file.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    folder: PathBuf,
    /// Its certificate.
    pub file: String,
}

/// A certificate and its key, in files.
#[derive(Clone, Debug)]
pub struct Certificate {
    pub certificate: String,
    pub key: String,
}

impl Authority {
    /// One of this name, with its files and all that it signs in `folder`.
    pub fn new(name: &str, folder: &Path) -> Authority {
        let mut parameters = parameters(name, &[]);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        parameters.extended_key_usages.clear();
        let key = KeyPair::generate().expect("a key can be made");
        let certificate = parameters.self_signed(&key).expect("it can be signed");
        let file = folder.join(format!("{name}.pem"));
        write(&file, &certificate.pem());
        Authority {
            issuer: Issuer::new(parameters, key),
            folder: folder.to_owned(),
            file: text(&file),
        }
    }

    /// A certificate of this common name for these hosts, valid for both sides of a connection.
    pub fn sign(&self, name: &str, hosts: &[&str]) -> Certificate {
        self.sign_until(name, hosts, SystemTime::now() + LIFETIME)
    }

    /// The same, valid until then.
    pub fn sign_until(&self, name: &str, hosts: &[&str], end: SystemTime) -> Certificate {
        let mut parameters = parameters(name, hosts);
        parameters.not_after = end.into();
        // Python's default checks refuse a certificate without it.
        parameters.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate().expect("a key can be made");
        let signed = parameters.signed_by(&key, &self.issuer).expect("it can be signed");
        save(&self.folder, name, &signed.pem(), &key)
    }
}

/// A certificate that is its own authority, as simple tools make them.
pub fn own_authority(name: &str, hosts: &[&str], folder: &Path) -> Certificate {
    let mut parameters = parameters(name, hosts);
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate().expect("a key can be made");
    let signed = parameters.self_signed(&key).expect("it can be signed");
    save(folder, name, &signed.pem(), &key)
}

fn save(folder: &Path, name: &str, certificate: &str, key: &KeyPair) -> Certificate {
    let [file, key_file] = ["pem", "key"].map(|ending| folder.join(format!("{name}.{ending}")));
    write(&file, certificate);
    write(&key_file, &key.serialize_pem());
    Certificate { certificate: text(&file), key: text(&key_file) }
}

fn parameters(name: &str, hosts: &[&str]) -> CertificateParams {
    let hosts: Vec<String> = hosts.iter().map(|&host| host.to_owned()).collect();
    let mut parameters = CertificateParams::new(hosts).expect("these are names of hosts");
    parameters.distinguished_name.push(DnType::CommonName, name);
    parameters.not_before = (SystemTime::now() - Duration::from_hours(48)).into();
    parameters.not_after = (SystemTime::now() + LIFETIME).into();
    parameters.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    parameters
}

fn write(path: &Path, text: &str) {
    std::fs::write(path, text).expect("a file can be written");
}

fn text(path: &Path) -> String {
    path.to_str().expect("the path is text").to_owned()
}

/// Long enough that no node warns of the expiry.
const LIFETIME: Duration = Duration::from_hours(100 * 24);
