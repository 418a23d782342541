//! Describes TLS handshake failures in terms of their cause.

use std::io;

use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError, Error, InvalidMessage, PeerIncompatible};

/// Describes a TLS error for an operator.
#[must_use]
pub fn reason(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(error) => describe_certificate_error(error),
        Error::AlertReceived(alert) => describe_alert(*alert),
        Error::NoCertificatesPresented => {
            "the peer presented no certificate, but one is required".into()
        }
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "the peer does not use TLS (check its TLS option, or the scheme of the URL)".into()
        }
        Error::PeerIncompatible(PeerIncompatible::NoCipherSuitesInCommon) => {
            "the peer supports none of the allowed cipher suites".into()
        }
        Error::PeerIncompatible(
            PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled
            | PeerIncompatible::Tls13RequiredForQuic
            | PeerIncompatible::SupportedVersionsExtensionRequired,
        ) => "the peer supports none of the allowed TLS versions".into(),
        other => other.to_string(),
    }
}

/// Describes the TLS error inside an IO error; `None` if TLS is not the cause.
#[must_use]
pub fn reason_of_io(error: &io::Error) -> Option<String> {
    error.get_ref()?.downcast_ref::<Error>().map(reason)
}

fn describe_certificate_error(error: &CertificateError) -> String {
    match error {
        CertificateError::Expired => "the peer's certificate has expired".into(),
        CertificateError::ExpiredContext { time, not_after } => {
            format!("the peer's certificate expired {} ago", between(*not_after, *time))
        }
        CertificateError::NotValidYet => "the peer's certificate is not valid yet".into(),
        CertificateError::NotValidYetContext { time, not_before } => {
            let wait = between(*time, *not_before);
            format!(
                "the peer's certificate is not valid for another {wait}; check the clocks on both \
                 machines"
            )
        }
        CertificateError::Revoked => "the peer's certificate is revoked".into(),
        CertificateError::UnknownIssuer => {
            "the peer's certificate is signed by an untrusted CA".into()
        }
        CertificateError::NotValidForName => {
            "the peer's certificate is for a different name".into()
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            let names: Vec<&str> = presented.iter().map(|name| name_in(name)).collect();
            let names = if names.is_empty() { "no name".to_owned() } else { names.join(", ") };
            format!("the peer's certificate is for {names}, not for {}", expected.to_str())
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "the peer's certificate is not valid for this side of the connection (extended key \
             usage)"
                .into()
        }
        CertificateError::ApplicationVerificationFailure => {
            "the peer's certificate is valid, but its name is not allowed".into()
        }
        // rustls has no variants for these webpki errors.
        CertificateError::Other(error) if error.to_string().contains("CaUsedAsEndEntity") => {
            "the peer's certificate is a CA certificate (CA:TRUE), which can only sign other \
             certificates"
                .into()
        }
        CertificateError::Other(error) if error.to_string().contains("UnsupportedCertVersion") => {
            "the peer presented an X.509 version 1 certificate for a server or an intermediate CA, \
             which needs version 3 extensions; sign it again with `openssl x509 -req ... -extfile \
             FILE`, where FILE contains `subjectAltName=IP:ADDRESS,DNS:NAME` for a server or \
             `basicConstraints=CA:TRUE` for a CA"
                .into()
        }
        other => format!("the peer's certificate cannot be used: {other}"),
    }
}

/// `DnsName("a")` as the library prints it.
fn name_in(presented: &str) -> &str {
    presented.split('"').nth(1).unwrap_or(presented)
}

fn describe_alert(alert: AlertDescription) -> String {
    let what = match alert {
        AlertDescription::CertificateRequired => "the peer requires a certificate",
        AlertDescription::UnknownCA => "the peer does not trust the CA of our certificate",
        AlertDescription::CertificateExpired => "the peer reports that our certificate has expired",
        AlertDescription::CertificateRevoked => "the peer reports that our certificate is revoked",
        AlertDescription::BadCertificate | AlertDescription::CertificateUnknown => {
            "the peer does not accept our certificate"
        }
        AlertDescription::AccessDenied => "the peer does not allow the name in our certificate",
        AlertDescription::ProtocolVersion => "the peer requires a different TLS version",
        AlertDescription::HandshakeFailure => {
            "the peer rejected the handshake: it may require a certificate or different cipher \
             suites"
        }
        other => return format!("the peer rejected the connection with TLS alert {other:?}"),
    };
    what.into()
}

fn between(from: UnixTime, to: UnixTime) -> String {
    let seconds = to.as_secs().saturating_sub(from.as_secs());
    match seconds {
        0..120 => format!("{seconds} seconds"),
        120..7_200 => format!("{} minutes", seconds / 60),
        7_200..172_800 => format!("{} hours", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}
