//! `--zone`: a node records its own zone when it starts, as `synod members place` would.

use std::time::Duration;

use synod_client::background::LoopStatus;
use synod_protocol::{Protocol, Service, declare_settings, setting_type};
use synod_tables::{Router, SiteChange, Tables};

pub(super) const PROTOCOL: Protocol = Protocol {
    settings: SETTINGS,
    ..Protocol::new(|context, _| {
        let Some(zone) = context.settings.value(&ZONE).filter(|zone| !zone.is_empty()) else {
            return Ok(Service::default());
        };
        let recording = record(context.tables.clone(), context.name.clone(), zone);
        Ok(Service::default().with_internal_loop(context, "zone", recording))
    })
};

declare_settings! {
    const SETTINGS;
    /// Zone of this node; the replicas of a partition are spread over zones [default: as set by
    /// `synod members place`]
    pub ZONE: String = "zone", setting_type!(String, "NAME", parse), env: "SYNOD_ZONE";
}

/// Accepts an empty name, which Kubernetes passes for a label that a pod lacks.
fn parse(zone: &str) -> Result<String, String> {
    let is_plain = zone.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    if is_plain && zone.len() <= MAX_ZONE_BYTES {
        return Ok(zone.to_owned());
    }
    Err(format!("expected up to {MAX_ZONE_BYTES} characters from a-z, A-Z, 0-9, - and _"))
}

async fn record(router: Router, name: String, zone: String) {
    let change = SiteChange { zone: Some(zone), ..SiteChange::default() };
    let status = LoopStatus::periodic("zone");
    while status.record(router.change_site(&name, change.clone()).await).is_none() {
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// The catalog's limit for names.
const MAX_ZONE_BYTES: usize = 64;
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
