//! Tests of the alerting logic, without processes or clocks.

mod doctor;
mod format;
mod rules;
mod saturation;
mod senders;
mod single_node;

use synod_base::{Instant, Revision};
use synod_client::mirror::Records;
use synod_request::kv::KeyValue;

use crate::{Now, Settings};

/// Settings with these keys under `synod/alerts/`, and a webhook.
fn settings(keys: &[(&str, &str)]) -> Settings {
    let keys = [("webhook", r#"{"url":"http://127.0.0.1:1"}"#)].iter().chain(keys);
    let keys = keys.map(|(key, value)| KeyValue {
        key: format!("synod/alerts/{key}").into(),
        value: value.to_string().into(),
        ..KeyValue::default()
    });
    Settings::load(Revision(1), keys.collect())
}

fn at(ms: u64) -> Now {
    Now { instant: Instant::from_nanos(ms * 1_000_000), wall_ms: ms }
}
