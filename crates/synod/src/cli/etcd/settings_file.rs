//! etcd's settings file: YAML whose keys are the flag names, except for the TLS settings.

use std::path::Path;

use saphyr::{LoadableYamlNode, Scalar, Yaml};

use super::settings::Setting;

/// Reads a file; an error names it.
pub fn read(path: &Path) -> Result<Vec<Setting>, String> {
    let name = path.display().to_string();
    let text =
        std::fs::read_to_string(path).map_err(|error| format!("cannot read {name}: {error}"))?;
    parse(&text, &name).map_err(|why| format!("{name}: {why}"))
}

fn parse(text: &str, file: &str) -> Result<Vec<Setting>, String> {
    let documents = Yaml::load_from_str(text).map_err(|error| error.to_string())?;
    let mut settings = Vec::new();
    for (key, value) in entries(documents.first())? {
        let group = GROUPS.iter().find(|(group, _)| *group == key);
        let Some((group, flag_of)) = group else {
            settings.extend(setting(&key, &key, value, file)?);
            continue;
        };
        for (inner, value) in entries(Some(value)).map_err(|why| format!("{group}: {why}"))? {
            settings.extend(setting(&flag_of(&inner), &format!("{group}.{inner}"), value, file)?);
        }
    }
    Ok(settings)
}

fn entries<'a>(node: Option<&'a Yaml<'_>>) -> Result<Vec<(String, &'a Yaml<'a>)>, String> {
    match node {
        None | Some(Yaml::Value(Scalar::Null)) => Ok(Vec::new()),
        Some(Yaml::Mapping(mapping)) => mapping
            .iter()
            .map(|(key, value)| match key {
                Yaml::Value(Scalar::String(key)) => Ok((key.to_string(), value)),
                other => Err(format!("invalid setting name: {other:?}")),
            })
            .collect(),
        Some(_) => Err("expected one `name: value` setting per line".into()),
    }
}

/// `None`: there is nothing behind the name.
fn setting(flag: &str, key: &str, value: &Yaml<'_>, file: &str) -> Result<Option<Setting>, String> {
    let text = match value {
        Yaml::Sequence(parts) => {
            let parts: Option<Vec<String>> = parts.iter().map(scalar).collect();
            parts.map(|parts| parts.join(","))
        }
        other => scalar(other),
    };
    let mut text = text.ok_or_else(|| {
        format!("invalid value for {key}: expected a scalar or a list of scalars")
    })?;
    if TIMES.contains(&flag) && !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit()) {
        // As Go writes a time down.
        text.push_str("ns");
    }
    let written = format!("{key} in {file}");
    Ok(Some(Setting::new(flag, text, written))
        .filter(|s| s.value.as_ref().is_some_and(|v| !v.is_empty())))
}

fn scalar(value: &Yaml<'_>) -> Option<String> {
    match value {
        Yaml::Value(Scalar::Null) => Some(String::new()),
        Yaml::Value(Scalar::Boolean(value)) => Some(value.to_string()),
        Yaml::Value(Scalar::Integer(value)) => Some(value.to_string()),
        Yaml::Value(Scalar::FloatingPoint(value)) => Some(value.to_string()),
        Yaml::Value(Scalar::String(value)) => Some(value.to_string()),
        _ => None,
    }
}

type FlagOf = fn(&str) -> String;

/// Settings that are kept together in the file, and the flag of each.
const GROUPS: [(&str, FlagOf); 4] = [
    ("client-transport-security", |key| match key {
        "allowed-cn" | "allowed-hostname" => format!("client-cert-{key}"),
        _ => key.to_owned(),
    }),
    ("peer-transport-security", |key| match key {
        "allowed-cn" | "allowed-hostname" => format!("peer-cert-{key}"),
        _ => format!("peer-{key}"),
    }),
    ("socket-options", |key| format!("socket-{key}")),
    ("discovery-config", |key| format!("discovery-{key}")),
];

/// What is a number of nanoseconds in the file, and has a unit as a flag.
const TIMES: &[&str] = &[
    "compact-hash-check-time",
    "corrupt-check-time",
    "experimental-compact-hash-check-time",
    "experimental-corrupt-check-time",
    "experimental-watch-progress-notify-interval",
    "grpc-keepalive-interval",
    "grpc-keepalive-timeout",
    "watch-progress-notify-interval",
];

#[cfg(test)]
mod tests {
    use super::*;

    fn flags(text: &str) -> Vec<String> {
        let settings = parse(text, "f").unwrap().into_iter();
        settings.map(|s| format!("{}={}", s.flag, s.value.unwrap().to_str().unwrap())).collect()
    }

    #[test]
    fn keys_are_flags_and_what_has_no_value_is_not_set() {
        let text = "# of a unit\nname: 'n1'\ndata-dir:\nwal-dir: ''\nsnapshot-count: 10000\n\
                    pre-vote: true\nlog-outputs: [stderr, /var/log/etcd]\n\
                    auto-compaction-retention: \"1\"\nwatch-progress-notify-interval: 5000000000\n";
        let want = [
            "name=n1",
            "snapshot-count=10000",
            "pre-vote=true",
            "log-outputs=stderr,/var/log/etcd",
            "auto-compaction-retention=1",
            "watch-progress-notify-interval=5000000000ns",
        ];
        assert_eq!(flags(text), want);
        assert!(flags("").is_empty() && flags("# nothing\n---\n").is_empty());
    }

    #[test]
    fn what_is_said_of_certificates_has_flags_of_other_names() {
        let text = "client-transport-security:\n  cert-file: a\n  allowed-hostname: [h]\n\
                    peer-transport-security:\n  cert-file: b\n  client-cert-auth: true\n  \
                    allowed-cn: c\n  key-file:\n";
        let want = [
            "cert-file=a",
            "client-cert-allowed-hostname=h",
            "peer-cert-file=b",
            "peer-client-cert-auth=true",
            "peer-cert-allowed-cn=c",
        ];
        assert_eq!(flags(text), want);
    }

    #[test]
    fn a_file_that_is_none_is_refused() {
        for text in ["name: [", "- name", "just words", "name: {a: b}", "1: 2", "socket-options: 3"]
        {
            assert!(parse(text, "f").is_err(), "{text}");
        }
    }
}
