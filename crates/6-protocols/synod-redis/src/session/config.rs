//! `CONFIG`. A setting is replicated with the data, local to this node, fixed, or accepted and ignored.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_base::FormatVersion;
use synod_resp::commands::printable;
use synod_resp::partition::{BUSY_THRESHOLD, DURABILITY, RDB_DIALECT, RESET_STATS, SETTINGS};
use synod_resp::{Reply, glob};

use super::info::partition_stats;
use super::{SYNTAX, Session};
use crate::locked;
use crate::node_settings::{Setting, TRACKING_MAX_KEYS};
use crate::partition_client::CommandError;

/// Settings that accept only the value shown.
const FIXED: [(&str, &str); 4] =
    [("appendonly", "yes"), ("databases", "16"), ("save", ""), ("timeout", "0")];

/// Settings for Redis's memory and background work, without effect here. `ziplist` is the old name of
/// `listpack`.
const IGNORED: [(&str, &str); 16] = [
    ("hash-max-listpack-entries", "512"),
    ("hash-max-listpack-value", "64"),
    ("hll-sparse-max-bytes", "3000"),
    ("hz", "10"),
    ("lazyfree-lazy-expire", "yes"),
    ("lazyfree-lazy-server-del", "yes"),
    ("lazyfree-lazy-user-del", "yes"),
    ("list-compress-depth", "0"),
    ("list-max-listpack-size", "-2"),
    ("sanitize-dump-payload", "yes"),
    ("set-max-intset-entries", "512"),
    ("set-max-listpack-entries", "128"),
    ("set-max-listpack-value", "64"),
    ("stream-node-max-bytes", "4096"),
    ("zset-max-listpack-entries", "128"),
    ("zset-max-listpack-value", "64"),
];

/// Redis's setting that comes closest to the keyspace's durability. It can only be read.
const APPENDFSYNC: &str = "appendfsync";

const OLD_BUSY_THRESHOLD: &str = "lua-time-limit";

impl Session<'_> {
    pub(super) async fn config(
        &mut self,
        sub: &str,
        args: &[Bytes],
    ) -> Result<Reply, CommandError> {
        match sub {
            "get" => return self.settings(args).await,
            "set" => self.set(args).await?,
            _ => {
                partition_stats(
                    &self.partition_client().await?,
                    vec![(RESET_STATS.into(), String::new())],
                )
                .await?;
                *locked(&self.service.stats) = Default::default();
            }
        }
        Ok(Reply::OK)
    }

    async fn settings(&mut self, patterns: &[Bytes]) -> Result<Reply, CommandError> {
        let is_wanted = |name: &str| {
            patterns.iter().any(|one| glob::matches(&one.to_ascii_lowercase(), name.as_bytes()))
        };
        let known =
            FIXED.iter().chain(&IGNORED).map(|(name, is)| (name.to_string(), is.to_string()));
        let mut all = BTreeMap::from_iter(known);
        all.extend(locked(&self.service.ignored_settings).clone());
        all.extend(all.clone().into_iter().map(|(n, is)| (n.replace("listpack", "ziplist"), is)));
        all.extend(self.host.settings().into_iter().map(|(name, is)| (name.into(), is)));
        all.extend(self.service.settings.all());
        all.insert("maxclients".into(), self.service.connections.max_clients.to_string());
        if SETTINGS.into_iter().chain([OLD_BUSY_THRESHOLD, APPENDFSYNC]).any(is_wanted) {
            all.extend(
                partition_stats(&self.partition_client().await?, Vec::new())
                    .await?
                    .swap_remove(0)
                    .settings,
            );
        }
        all.extend(all.get(BUSY_THRESHOLD).cloned().map(|is| (OLD_BUSY_THRESHOLD.into(), is)));
        // A leader of an earlier release reports none.
        let is_async = all.remove(DURABILITY).is_some_and(|durability| durability == "async");
        all.insert(APPENDFSYNC.into(), appendfsync(is_async).into());
        all.retain(|name, _| is_wanted(name));
        Ok(Reply::Map(all.into_iter().map(|(name, is)| (name.into(), is.into())).collect()))
    }

    async fn set(&mut self, args: &[Bytes]) -> Result<(), CommandError> {
        let (pairs, []) = args.as_chunks() else { return Err(SYNTAX.into()) };
        let (mut replicated, mut ignored, mut local) = (Vec::new(), Vec::new(), Vec::new());
        for [name, value] in pairs {
            if printable(value).as_bytes() != value {
                return Err("ERR CONFIG SET failed - a value is too long or not UTF-8".into());
            }
            let (name, value) =
                (printable(name).to_lowercase().replace("ziplist", "listpack"), printable(value));
            let failed = format!("ERR CONFIG SET failed (possibly related to argument '{name}')");
            if let Some(setting) = Setting::named(&name) {
                local.push((
                    setting,
                    setting.parse(&value).map_err(|why| format!("{failed} - {why}"))?,
                ));
                continue;
            }
            if name == APPENDFSYNC {
                let current = self.partition_client().await?.is_async().await;
                let current = appendfsync(current.map_err(CommandError::into_retryable)?);
                if value != current {
                    let remedy = "only `synod redis durability` changes that";
                    return Err(format!("{failed} - it is '{current}', and {remedy}").into());
                }
                continue;
            }
            match FIXED.iter().find(|(fixed, _)| *fixed == name) {
                Some((_, is)) if *is == value => {}
                Some((_, is)) => {
                    return Err(format!("{failed} - in Synod it is always '{is}'").into());
                }
                None if name == OLD_BUSY_THRESHOLD => {
                    replicated.push((BUSY_THRESHOLD.into(), value))
                }
                None if SETTINGS.contains(&name.as_str()) => replicated.push((name, value)),
                None if IGNORED.iter().any(|(known, _)| *known == name) => {
                    ignored.push((name, value))
                }
                None => {
                    let unknown = "ERR Unknown option or number of arguments for CONFIG SET";
                    return Err(format!("{unknown} - '{name}'").into());
                }
            }
        }
        if replicated.iter().any(|(name, _)| name == RDB_DIALECT) {
            self.service.router.require_format(FormatVersion::V5, RDB_DIALECT).await?;
        }
        if !replicated.is_empty() {
            partition_stats(&self.partition_client().await?, replicated).await?;
            self.service.scripts.on_settings_changed();
        }
        locked(&self.service.ignored_settings).extend(ignored);
        let settings = &self.service.settings;
        local.into_iter().for_each(|(setting, value)| settings.set(setting, value));
        self.service.tracking.table().shrink(settings.get(TRACKING_MAX_KEYS) as usize);
        Ok(())
    }
}

fn appendfsync(is_async: bool) -> &'static str {
    if is_async { "everysec" } else { "always" }
}
