//! An instance as a target of Prometheus' `http_sd`.

use std::collections::BTreeMap;

use serde::Serialize;
use synod_registry::{Listed, Status};

#[derive(Serialize)]
pub(super) struct Group {
    targets: [String; 1],
    labels: BTreeMap<String, String>,
}

pub(super) fn group(listed: &Listed, status: Status) -> Group {
    let instance = &listed.instance;
    // With commas at both ends, so that one pattern finds a tag wherever it stands.
    let tags = format!(",{},", instance.tags.join(","));
    let own = [
        ("service", instance.service.as_str()),
        ("id", &instance.id),
        ("zone", &instance.zone),
        ("tags", &tags),
        ("health", if listed.draining.is_some() { "draining" } else { status.word() }),
    ];
    let own = own.map(|(name, value)| (format!("__meta_synod_{name}"), value.to_owned()));
    let metadata = instance.metadata.iter().map(|(key, value)| {
        // One label that Prometheus cannot take would cost it the whole list.
        let key = key.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        (format!("__meta_synod_metadata_{key}"), value.clone())
    });
    Group { targets: [instance.address()], labels: metadata.chain(own).collect() }
}
