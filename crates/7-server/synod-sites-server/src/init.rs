//! Makes this cluster a site, and adds merging prefixes.

use bytes::Bytes;
use synod_alerts::Alerts;
use synod_client::Kv;
use synod_protocol::sites::{
    MAX_CLOCK_OFFSET_MS, MAX_HELD_TOMBSTONES, MAX_LAG_MS, MAX_UNSENT, SITE_KEY,
};
use synod_redis::sites::{self, SiteError};
use synod_state::kv::PutRequest;
use synod_tables::{REDIS_TABLE, Scheme, TableError, Tables};

use crate::admin::Changed;
use crate::message::{refused, unavailable};
use crate::records::table_error;
use crate::server::SitesServer;

impl SitesServer {
    pub async fn init(
        &self,
        name: String,
        prefixes: Vec<String>,
        partitions: Option<u32>,
    ) -> Result<Changed, SiteError> {
        // The partitions check it too, but by then their number is fixed.
        check_name(&name)?;
        let is_new = self.kv.get(SITE_KEY).await.map_err(unavailable)?.1.is_none();
        if is_new {
            let checked = self.tables.check_versions("this cluster cannot become a site");
            checked.await.map_err(table_error)?;
        }
        self.create_redis_table(partitions).await?;
        sites::name(&self.local, &name).await?;
        let notes = if is_new { self.add_alert_rules().await } else { Vec::new() };
        let (key, value) = (SITE_KEY.into(), name.clone().into());
        self.kv
            .put(PutRequest { key, value, ..PutRequest::default() })
            .await
            .map_err(unavailable)?;
        let prefixes = prefixes.into_iter().map(Bytes::from).collect();
        sites::declare(&[&self.local], &prefixes).await?;
        Ok(Changed { site: name, notes })
    }

    async fn create_redis_table(&self, partitions: Option<u32>) -> Result<(), SiteError> {
        match self.tables.create_table(REDIS_TABLE, Scheme::Slots(partitions.unwrap_or(1))).await {
            Ok(_) | Err(TableError::Exists(_)) => {}
            Err(error) => return Err(table_error(error)),
        }
        let actual = self.tables.keyspace(true).await.map_err(table_error)?.partitions.len();
        match partitions {
            Some(wanted) if wanted as usize != actual => Err(refused(format!(
                "this cluster has {actual} Redis partitions, not {wanted}; the number can be changed \
                 only by removing the table {REDIS_TABLE} with all its keys"
            ))),
            _ => Ok(()),
        }
    }

    /// Returns a note for each rule that was not added. The site works without them.
    async fn add_alert_rules(&self) -> Vec<String> {
        let (alerts, mut notes) = (Alerts::new(&self.kv), Vec::new());
        for (name, condition) in [
            ("site-lag", format!("lag_seconds over {}s for 1m", MAX_LAG_MS / 1000)),
            ("site-link-failing", "failing over 0 for 1m".to_owned()),
            ("site-unsent", format!("unsent over {MAX_UNSENT} for 5m")),
            ("site-tombstones", format!("held_tombstones over {MAX_HELD_TOMBSTONES} for 5m")),
            ("site-clock", format!("clock_offset_seconds over {MAX_CLOCK_OFFSET_MS}ms for 1m")),
        ] {
            let text = format!("synod_site_max_{condition}");
            let rule = text.parse().expect("the default rules are valid");
            if let Err(error) = alerts.add_rule(name, &rule).await {
                notes.push(format!("cannot add the alert rule `{text}`: {error}"));
            }
        }
        notes
    }
}

fn check_name(name: &str) -> Result<(), SiteError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    match (1..64).contains(&name.len()) && name.bytes().all(is_allowed) {
        true => Ok(()),
        false => {
            Err(refused("a site's name has 1 to 63 letters, digits, dots, hyphens or underscores"))
        }
    }
}
