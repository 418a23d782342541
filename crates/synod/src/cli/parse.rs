//! Parsers of single values on the command line and in the settings file.

use std::time::Duration;

use synod::LeaseId;
use synod::NodeId;
use synod::jobs::cluster::TaskId;
use synod_base::address;

/// `250ms`, `10s`, `5m`, `24h`, `1h30m`; a bare number is seconds.
pub fn duration(text: &str) -> Result<Duration, String> {
    let bad =
        || format!("invalid duration `{text}`; expected a value such as 250ms, 10s, 5m or 24h");
    let (mut rest, mut sum) = (text, Duration::ZERO);
    while !rest.is_empty() || text.is_empty() {
        let end = |text: &str, is: fn(char) -> bool| text.find(is).unwrap_or(text.len());
        let (digits, behind) = rest.split_at(end(rest, |c| !c.is_ascii_digit()));
        let (unit, behind) = behind.split_at(end(behind, |c| c.is_ascii_digit()));
        let number: u64 = digits.parse().map_err(|_| bad())?;
        let nanoseconds_each = match unit {
            "ns" => 1,
            "us" | "µs" => 1_000,
            "ms" => 1_000_000,
            "s" => 1_000_000_000,
            "" if digits == text => 1_000_000_000,
            "m" => 60_000_000_000,
            "h" => 3_600_000_000_000,
            _ => return Err(bad()),
        };
        let part = number.checked_mul(nanoseconds_each).map(Duration::from_nanos);
        sum = part.and_then(|part| sum.checked_add(part)).ok_or_else(bad)?;
        rest = behind;
    }
    Ok(sum)
}

/// `64MiB`, `500kB`, `1G`; a bare number is bytes, and a bare letter a power of 1024.
pub fn size(text: &str) -> Result<u64, String> {
    let bad =
        || format!("invalid size `{text}`; expected a value such as 4096, 512KiB, 64MiB or 1GB");
    let end = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let each: u64 = match text[end..].trim().to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "kb" => 1_000,
        "mb" => 1_000_000,
        "gb" => 1_000_000_000,
        "k" | "kib" => 1 << 10,
        "m" | "mib" => 1 << 20,
        "g" | "gib" => 1 << 30,
        _ => return Err(bad()),
    };
    text[..end].parse().ok().and_then(|number| each.checked_mul(number)).ok_or_else(bad)
}

/// `n1=host:port,n2=host:port`; a name may come twice, with two addresses. An empty entry does not count.
pub fn initial_cluster(text: &str) -> Result<Vec<(String, String)>, String> {
    address::entries(text).filter(|part| !part.is_empty()).map(initial_member).collect()
}

fn initial_member(part: &str) -> Result<(String, String), String> {
    match part.split_once('=').map(|(name, url)| (name.trim(), url.trim())) {
        Some((name, url)) if !name.is_empty() && !url.is_empty() => {
            Ok((name.to_owned(), url.to_owned()))
        }
        _ => Err(format!("invalid member `{part}`; expected name=host:port")),
    }
}

/// `m12` or `m000012`: a map; `r0`: a reduce.
pub fn task_id(text: &str) -> Result<TaskId, String> {
    let bad =
        || format!("invalid task ID `{text}`; expected an ID such as m12 (map) or r0 (reduce)");
    let (kind, digits) = text.split_at_checked(1).ok_or_else(bad)?;
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(bad());
    }
    let number = digits.parse().map_err(|_| bad())?;
    match kind {
        "m" => Ok(TaskId::map(number)),
        "r" => Ok(TaskId::reduce(number)),
        _ => Err(bad()),
    }
}

/// A lease id, in hexadecimal as it is printed.
pub fn lease_id(text: &str) -> Result<LeaseId, String> {
    let digits = text.strip_prefix("0x").unwrap_or(text);
    match i64::from_str_radix(digits, 16) {
        Ok(id) if id > 0 => Ok(LeaseId(id)),
        _ => Err(format!(
            "invalid lease ID `{text}`; expected a hexadecimal ID from `synod lease list`"
        )),
    }
}

/// A member id, in hexadecimal as it is printed.
pub fn member_id(text: &str) -> Result<NodeId, String> {
    match u64::from_str_radix(text.strip_prefix("0x").unwrap_or(text), 16) {
        Ok(id) if id > 0 => Ok(NodeId(id)),
        _ => Err(format!(
            "invalid member ID `{text}`; expected a hexadecimal ID from `synod member list`"
        )),
    }
}

/// Whether a listen address can be reached only from this machine; `None` for a host name that has to
/// be looked up.
pub fn is_loopback(address: &str) -> Option<bool> {
    let address = address::host_and_port(address);
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    if host.eq_ignore_ascii_case("localhost") {
        return Some(true);
    }
    host.parse::<std::net::IpAddr>().ok().map(|ip| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_a_unit_or_are_seconds() {
        assert_eq!(duration("250ms"), Ok(Duration::from_millis(250)));
        assert_eq!(duration("5000000000ns"), Ok(Duration::from_secs(5)));
        assert_eq!(duration("3"), Ok(Duration::from_secs(3)));
        assert_eq!(duration("2m"), Ok(Duration::from_secs(120)));
        assert_eq!(duration("1h30m5s"), Ok(Duration::from_secs(5_405)));
        for bad in
            ["", "s", "1d", "1h30", "-1s", "1.5s", "99999999999999999999s", "18446744073709551615m"]
        {
            assert!(duration(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn an_initial_cluster_is_names_and_addresses() {
        let read = initial_cluster(",n1=127.0.0.1:2380, n2 = http://h:1 ,").unwrap();
        let want = [("n1", "127.0.0.1:2380"), ("n2", "http://h:1")];
        assert_eq!(read, want.map(|(name, url)| (name.to_owned(), url.to_owned())));
        assert_eq!(initial_cluster(""), Ok(Vec::new()));
        for bad in ["n1", "=x", "n1=", "n1=a,b"] {
            assert!(initial_cluster(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn ids_are_read_as_they_are_printed() {
        let id = LeaseId(0x7587_1234);
        assert_eq!(lease_id(&id.to_string()), Ok(id));
        let id = NodeId(u64::MAX);
        assert_eq!(member_id(&id.to_string()), Ok(id));
        for bad in ["", "0", "-1", "xyz", "ffffffffffffffffff"] {
            assert!(lease_id(bad).is_err() && member_id(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn loopback_is_told_from_the_world() {
        for here in ["127.0.0.1:1", " http://127.0.0.9:1/", "[::1]:1", "http://LocalHost:1"] {
            assert_eq!(is_loopback(here), Some(true), "{here}");
        }
        for world in ["0.0.0.0:1", "http://10.0.0.1:1", "[::]:1"] {
            assert_eq!(is_loopback(world), Some(false), "{world}");
        }
        assert_eq!(is_loopback("db.example:1"), None);
    }
}
