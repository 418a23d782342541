//! Notifications in version 4 of Alertmanager's webhook format. Each alert is its own group, so a receiver
//! that acts on `groupKey` and `status` never closes an alert that is still firing.

use chrono::{DateTime, Datelike, Timelike};
use serde_json::{Value, json};
use synod_base::ClusterId;

use crate::notification_log::{Delivery, Entry};
use crate::scrape::format_labels;

/// Reports that one alert is firing or resolved.
#[derive(Clone, Debug)]
pub struct Notification(pub(crate) Entry);

impl Notification {
    /// The JSON request body. `url` is the client URL of the sending node.
    #[must_use]
    pub fn body(&self, cluster: ClusterId, url: &str) -> Value {
        let Entry { key, rule, summary, starts_ms, ends_ms, delivery, .. } = &self.0;
        let mut labels = key.labels.clone();
        labels.insert("alertname".into(), key.name.clone());
        labels.insert("cluster".into(), cluster.to_string());
        let group = format_labels(&labels);
        let annotations = json!({ "summary": summary, "rule": rule });
        let ends_ms = ends_ms.filter(|_| *delivery == Delivery::Confirmed);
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

/// Go's zero time, which Alertmanager sends for an unset timestamp.
const NO_TIME: &str = "0001-01-01T00:00:00Z";
