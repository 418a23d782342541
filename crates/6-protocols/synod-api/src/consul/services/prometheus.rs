//! An instance as a target of Prometheus' `http_sd`.

use std::collections::BTreeMap;

use serde::Serialize;
use synod_registry::{InstanceRecord, Status};

#[derive(Serialize)]
pub(super) struct Group {
    targets: [String; 1],
    labels: BTreeMap<String, String>,
}

pub(super) fn group(record: &InstanceRecord, status: Status) -> Group {
    let instance = &record.instance;
    // Commas at both ends let one pattern match a tag in any position.
    let tags = format!(",{},", instance.tags.join(","));
    let own = [
        ("service", instance.service.as_str()),
        ("id", &instance.id),
        ("zone", &instance.zone),
        ("tags", &tags),
        ("health", if record.draining.is_some() { "draining" } else { status.as_str() }),
    ];
    let own = own.map(|(name, value)| (format!("__meta_synod_{name}"), value.to_owned()));
    let metadata = instance.metadata.iter().map(|(key, value)| {
        // One invalid label name would make Prometheus reject the whole list.
        let key = key.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        (format!("__meta_synod_metadata_{key}"), value.clone())
    });
    Group { targets: [instance.address()], labels: metadata.chain(own).collect() }
}
