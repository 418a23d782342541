//! Versions of TLS and cipher suites, by the names that etcd's flags have for them.

use std::str::FromStr;
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::version::{TLS12, TLS13};
use rustls::{CipherSuite, SupportedProtocolVersion};
use synod_client::tls::provider;

use super::{TlsError, TlsRules, TlsVersion};

impl FromStr for TlsVersion {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "TLS1.2" => Ok(TlsVersion::Tls12),
            "TLS1.3" => Ok(TlsVersion::Tls13),
            _ => Err(format!("unsupported TLS version `{text}`; use TLS1.2 or TLS1.3")),
        }
    }
}

impl TlsRules {
    /// Refuses what cannot be spoken.
    pub fn check(&self) -> Result<(), TlsError> {
        self.versions()?;
        self.provider().map(drop)
    }

    /// The versions that are spoken.
    pub(super) fn versions(&self) -> Result<Vec<&'static SupportedProtocolVersion>, TlsError> {
        let all = [(TlsVersion::Tls12, &TLS12), (TlsVersion::Tls13, &TLS13)];
        let enabled =
            all.into_iter().filter(|(version, _)| (self.least..=self.most).contains(version));
        let versions: Vec<_> = enabled.map(|(_, version)| version).collect();
        match versions.is_empty() {
            true => {
                Err(TlsError::Options("the minimum TLS version is higher than the maximum".into()))
            }
            false => Ok(versions),
        }
    }

    /// The cryptography with no other suites of TLS 1.2 than those that are allowed, in their order. Which of
    /// TLS 1.3 is used is no question of safety.
    pub(super) fn provider(&self) -> Result<Arc<CryptoProvider>, TlsError> {
        if self.cipher_suites.is_empty() {
            return Ok(provider());
        }
        if self.least == TlsVersion::Tls13 {
            let what = "cipher suites can be configured only for TLS 1.2, but the minimum version \
                is TLS 1.3";
            return Err(TlsError::Options(what.into()));
        }
        let all = &provider().cipher_suites;
        let mut suites: Vec<_> =
            all.iter().filter(|suite| suite.tls13().is_some()).copied().collect();
        for name in &self.cipher_suites {
            let named = all.iter().find(|suite| {
                suite.tls13().is_none() && names_of(suite.suite()).contains(&name.as_str())
            });
            suites.push(*named.ok_or_else(|| unknown(name))?);
        }
        Ok(Arc::new(CryptoProvider { cipher_suites: suites, ..(*provider()).clone() }))
    }
}

fn unknown(name: &str) -> TlsError {
    let known = provider();
    let known =
        known.cipher_suites.iter().filter_map(|suite| names_of(suite.suite()).first().copied());
    let known: Vec<&str> = known.collect();
    TlsError::Options(format!(
        "cipher suite {name} is not supported; supported suites: {}",
        known.join(", ")
    ))
}

/// As the registry of TLS calls it; then, if there is one, Go's older name.
fn names_of(suite: CipherSuite) -> &'static [&'static str] {
    match suite {
        CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256 => {
            &["TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"]
        }
        CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384 => {
            &["TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"]
        }
        CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256 => &[
            "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
            "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305",
        ],
        CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256 => {
            &["TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"]
        }
        CipherSuite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384 => {
            &["TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384"]
        }
        CipherSuite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256 => {
            &["TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256", "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305"]
        }
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suites_are_chosen_by_name_and_those_of_tls_1_3_stay() {
        let name = "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305";
        let rules = TlsRules { cipher_suites: vec![name.into()], ..TlsRules::default() };
        let suites = rules.provider().unwrap().cipher_suites.clone();
        assert_eq!(suites.iter().filter(|suite| suite.tls13().is_none()).count(), 1);
        assert_eq!(suites.iter().filter(|suite| suite.tls13().is_some()).count(), 3);
        let weak = TlsRules { cipher_suites: vec!["TLS_RSA_WITH_RC4_128_SHA".into()], ..rules };
        let refused = weak.provider().unwrap_err().to_string();
        assert!(refused.contains("RC4") && refused.contains("AES_128_GCM"), "{refused}");
        assert!(
            provider()
                .cipher_suites
                .iter()
                .all(|suite| { suite.tls13().is_some() || !names_of(suite.suite()).is_empty() })
        );
    }

    #[test]
    fn versions_are_a_range() {
        let of = |least, most| TlsRules { least, most, ..TlsRules::default() }.versions();
        assert_eq!(of(TlsVersion::Tls12, TlsVersion::Tls13).unwrap().len(), 2);
        assert_eq!(of(TlsVersion::Tls13, TlsVersion::Tls13).unwrap(), [&TLS13]);
        assert!(of(TlsVersion::Tls13, TlsVersion::Tls12).is_err());
        assert!("TLS1.1".parse::<TlsVersion>().is_err());
    }
}
