//! One change of one alert, in version 4 of Alertmanager's webhook format. Each alert is a group of its own,
//! so a receiver that goes by `groupKey` and `status` closes nothing that still fires.

use chrono::{DateTime, Datelike, Timelike};
use serde_json::{Value, json};
use synod_base::ClusterId;

use crate::ledger::{Episode, Told};
use crate::page::in_braces;

/// That an alert fires, or that it is resolved.
#[derive(Clone, Debug)]
pub struct Message(pub(crate) Episode);

impl Message {
    /// What is posted by a node that clients reach at this URL.
    #[must_use]
    pub fn body(&self, cluster: ClusterId, url: &str) -> Value {
        let Episode { subject, rule, summary, starts_ms, ends_ms, told, .. } = &self.0;
        let mut labels = subject.labels.clone();
        labels.insert("alertname".into(), subject.name.clone());
        labels.insert("cluster".into(), cluster.to_string());
        let group = in_braces(&labels);
        let annotations = json!({ "summary": summary, "rule": rule });
        let ends_ms = ends_ms.filter(|_| *told == Told::Yes);
        let status = if ends_ms.is_some() { "resolved" } else { "firing" };
        json!({
            "version": "4",
            "groupKey": format!("{{}}:{group}"),
            "truncatedAlerts": 0,
            "status": status,
            "receiver": "synod",
            "groupLabels": labels,
            "commonLabels": labels,
            "commonAnnotations": annotations,
            "externalURL": url,
            "alerts": [{
                "status": status,
                "labels": labels,
                "annotations": annotations,
                "startsAt": rfc_3339(*starts_ms),
                "endsAt": ends_ms.map_or_else(|| NO_TIME.to_owned(), rfc_3339),
                "generatorURL": format!("{url}/alerts"),
                "fingerprint": format!("{:016x}", xxhash_rust::xxh3::xxh3_64(group.as_bytes())),
            }],
        })
    }
}

fn rfc_3339(ms: u64) -> String {
    let at = DateTime::from_timestamp_millis(ms.cast_signed()).unwrap_or_default();
    let day = format!("{:04}-{:02}-{:02}", at.year(), at.month(), at.day());
    format!("{day}T{:02}:{:02}:{:02}.{:03}Z", at.hour(), at.minute(), at.second(), ms % 1_000)
}

/// How Go writes a time that is not set.
const NO_TIME: &str = "0001-01-01T00:00:00Z";
