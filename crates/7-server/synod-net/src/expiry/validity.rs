//! Reads when a certificate is valid (RFC 5280, section 4.1.2.5). rustls checks that, but does not tell.

use std::ops::Range;
use std::time::Duration;

use chrono::NaiveDateTime;

use crate::der::{SEQUENCE, value};

/// As Unix time.
pub fn validity(certificate: &[u8]) -> Option<Range<Duration>> {
    let (mut fields, _) = value(value(certificate, SEQUENCE)?.0, SEQUENCE)?;
    // Version 1 has no such field.
    fields = value(fields, VERSION).map_or(fields, |(_, rest)| rest);
    // The serial number, the algorithm and the issuer.
    for _ in 0..3 {
        fields = value(fields, *fields.first()?)?.1;
    }
    let (not_before, rest) = time(value(fields, SEQUENCE)?.0)?;
    Some(not_before..time(rest)?.0)
}

fn time(der: &[u8]) -> Option<(Duration, &[u8])> {
    let kind = *der.first()?;
    let (text, rest) = value(der, kind)?;
    let text = str::from_utf8(text).ok()?;
    let century = match kind {
        UTC_TIME if text < "50" => "20",
        UTC_TIME => "19",
        _ => "",
    };
    let parsed =
        NaiveDateTime::parse_from_str(&format!("{century}{text}"), "%Y%m%d%H%M%SZ").ok()?;
    Some((Duration::from_secs(parsed.and_utc().timestamp().try_into().unwrap_or(0)), rest))
}

const UTC_TIME: u8 = 0x17;
const VERSION: u8 = 0xa0;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_digits_stand_for_the_years_from_1950_to_2049() {
        assert_eq!(time(b"\x17\x0d500101000000Z").unwrap().0.as_secs(), 0);
        assert_eq!(time(b"\x17\x0d491231235959Z").unwrap().0.as_secs(), 2_524_607_999);
    }

    #[test]
    fn both_forms_of_a_time_are_read_and_a_truncated_certificate_has_none() {
        let mut parameters = rcgen::CertificateParams::default();
        parameters.not_before = rcgen::date_time_ymd(2000, 1, 1);
        parameters.not_after = rcgen::date_time_ymd(2100, 1, 1);
        let certificate = parameters.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
        let der = certificate.der();
        let Range { start, end } = validity(der).unwrap();
        assert_eq!([start.as_secs(), end.as_secs()], [946_684_800, 4_102_444_800]);
        assert!((0..der.len()).all(|length| validity(&der[..length]).is_none()));
    }
}
