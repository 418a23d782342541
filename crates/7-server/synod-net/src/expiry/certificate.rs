//! [`Certificate`]: when one certificate expires, and whether that needs attention.

use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use chrono::DateTime;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use synod_client::system_time;

use super::validity;
use crate::tls::IdentityFiles;

/// A certificate, a chain or a list of CAs that the process uses.
#[derive(Clone, Debug)]
pub struct Certificate {
    /// What it is for. It becomes a metric's label, so it is unique in the process.
    pub name: String,
    /// As Unix time.
    pub valid: Option<Range<Duration>>,
    /// Why it cannot be loaded or renewed.
    pub error: Option<String>,
}

impl Certificate {
    /// Of several certificates, the one that expires first counts.
    pub fn from_pem(name: &str, pem: &[u8]) -> Certificate {
        let all = match CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>() {
            Ok(all) => Vec::from_iter(all.iter().filter_map(|der| validity(der))),
            Err(_) => return Certificate::failing(name, "its PEM text is damaged".to_owned()),
        };
        let error = all.is_empty().then(|| "no certificate in PEM format was found".to_owned());
        let first = all.iter().min_by_key(|valid| valid.end).filter(|_| all.len() <= MAX_OWN_CAS);
        Certificate { name: name.to_owned(), valid: first.cloned(), error }
    }

    /// As [`Self::from_pem`]. It blocks.
    pub fn from_file(name: &str, path: &Path) -> Certificate {
        match std::fs::read(path) {
            Ok(pem) => Certificate::from_pem(name, &pem),
            Err(error) => Certificate::failing(name, format!("{}: {error}", path.display())),
        }
    }

    /// Also checks the key: while it does not match, a port keeps its previous certificate.
    pub fn from_identity(name: &str, files: &IdentityFiles) -> Certificate {
        match files.read() {
            Ok(_) => Certificate::from_file(name, &files.certificate).in_use_at(system_time()),
            Err(error) => Certificate::failing(name, error.to_string()),
        }
    }

    /// For one that Synod issues. Its start is backdated, which makes a short life look almost over.
    #[must_use]
    pub fn with_lifetime(self, lifetime: Duration) -> Certificate {
        let valid = self.valid.map(|valid| valid.end.saturating_sub(lifetime)..valid.end);
        Certificate { valid, ..self }
    }

    /// The value of the label `status`, and a sentence, if it needs attention. Automatic renewals are due
    /// before the last quarter of a certificate's life.
    pub(super) fn problem(&self, now: Duration) -> Option<(&'static str, String)> {
        let (status, what) = match (&self.valid, &self.error) {
            (Some(valid), _) if valid.end < now => {
                ("expired", format!("expired at {}", end(valid)))
            }
            (_, Some(error)) => ("failing", format!("cannot be loaded or renewed: {error}")),
            (Some(valid), None)
                if valid.end - now < MAX_NOTICE.min(valid.end.saturating_sub(valid.start) / 4) =>
            {
                ("expiring", format!("expires at {}", end(valid)))
            }
            _ => return None,
        };
        Some((status, format!("the certificate `{}` {what}", self.name)))
    }

    fn in_use_at(self, now: Duration) -> Certificate {
        let is_early = self.valid.as_ref().is_some_and(|valid| valid.start > now);
        let early = is_early.then(|| "it is not valid yet by this machine's clock".to_owned());
        Certificate { error: self.error.or(early), ..self }
    }

    fn failing(name: &str, error: String) -> Certificate {
        Certificate { name: name.to_owned(), valid: None, error: Some(error) }
    }
}

fn end(valid: &Range<Duration>) -> String {
    DateTime::from_timestamp(valid.end.as_secs() as i64, 0).unwrap_or_default().to_string()
}

const MAX_NOTICE: Duration = Duration::from_hours(30 * 24);
/// A longer list is a bundle of public CAs, some of which are always about to expire.
const MAX_OWN_CAS: usize = 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_warning_starts_in_the_last_quarter_and_at_most_30_days_ahead() {
        let day = |number: u64| Duration::from_hours(24 * number);
        for (lifetime, now, expected) in [
            (365, 335, None),
            (365, 336, Some("expiring")),
            (365, 366, Some("expired")),
            (8, 363, None),
            (8, 364, Some("expiring")),
        ] {
            let year = Certificate { name: "a".into(), valid: Some(day(0)..day(365)), error: None };
            let problem = year.with_lifetime(day(lifetime)).problem(day(now));
            assert_eq!(problem.map(|(status, _)| status), expected, "{lifetime}, {now}");
        }
    }

    #[test]
    fn the_first_expiry_in_a_file_counts_unless_it_is_a_public_bundle() {
        let until = |year| {
            let mut parameters = rcgen::CertificateParams::default();
            parameters.not_after = rcgen::date_time_ymd(year, 1, 1);
            parameters.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().pem()
        };
        let now = Duration::from_secs(1_000_000_000);
        let problem = |pem: &str| Certificate::from_pem("a", pem.as_bytes()).problem(now);
        let chain = [2100, 2000, 2101].map(until).concat();
        let expected = "the certificate `a` expired at 2000-01-01 00:00:00 UTC";
        assert_eq!(problem(&chain).unwrap().1, expected);
        assert_eq!(problem(&chain.repeat(7)), None);
        let truncated = format!("{}{}", until(2100), &until(2100)[..100]);
        assert_eq!(problem(&truncated).unwrap().0, "failing");
        let early = Certificate::from_pem("a", until(2100).as_bytes()).in_use_at(Duration::ZERO);
        assert_eq!(early.problem(Duration::ZERO).unwrap().0, "failing");
        assert_eq!(problem("").unwrap().0, "failing");
    }
}
