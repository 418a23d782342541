//! The deciding part, without a process or a clock.

mod alone;
mod doctor;
mod rules;
mod senders;

use synod_base::{Instant, Revision};
use synod_client::mirror::Records;
use synod_request::kv::KeyValue;

use crate::{Now, Settings};

/// Of these keys below `synod/alerts/`, and a webhook.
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
