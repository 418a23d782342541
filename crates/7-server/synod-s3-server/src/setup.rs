//! Creates the key and the buckets that the settings name. Requests wait for it, so the port is never open
//! without its key.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use synod_client::background::LoopStatus;
use synod_files::Files;
use synod_files::objects::Objects;
use synod_net::auth::Passwords;
use synod_protocol::{Context, Service};
use synod_s3::S3Error;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::first_buckets::FirstBucket;
use crate::keys::{AccessKeys, KeyPair};
use crate::responses::unavailable;
use crate::{S3_ACCESS_KEY, S3_BUCKETS, S3_SECRET_KEY};

/// Becomes true when the setup has succeeded.
pub(crate) struct SetupStatus(watch::Receiver<bool>);

impl SetupStatus {
    pub async fn wait(&self) -> Result<(), S3Error> {
        if *self.0.borrow() {
            return Ok(());
        }
        let mut is_done = self.0.clone();
        let done = async move { is_done.wait_for(|is_done| *is_done).await.is_ok() };
        match timeout(WAIT_TIMEOUT, done).await {
            Ok(true) => Ok(()),
            _ => Err(unavailable("the node has not created its key and buckets yet; see its log")),
        }
    }
}

struct Setup {
    key: Option<KeyPair>,
    buckets: Vec<FirstBucket>,
    keys: Arc<AccessKeys>,
    passwords: Arc<Passwords>,
    objects: Objects,
}

pub(crate) fn start(
    context: &Context,
    keys: Arc<AccessKeys>,
) -> io::Result<(Service, SetupStatus)> {
    let settings = &context.settings;
    let key = match (settings.value(&S3_ACCESS_KEY), settings.value(&S3_SECRET_KEY)) {
        (Some(id), Some(secret)) => Some(KeyPair::new(id, secret).map_err(io::Error::other)?),
        (None, None) => None,
        _ => return Err(io::Error::other("--s3-access-key and --s3-secret-key need each other")),
    };
    let buckets = settings.value(&S3_BUCKETS).unwrap_or_default();
    let buckets = FirstBucket::parse_all(&buckets).map_err(io::Error::other)?;
    let is_empty = key.is_none() && buckets.is_empty();
    let (done, is_done) = watch::channel(is_empty);
    if is_empty {
        return Ok((Service::default(), SetupStatus(is_done)));
    }
    let objects = context.extensions().get::<Files>()?.objects();
    let setup = Setup { key, buckets, keys, passwords: context.passwords.clone(), objects };
    let service = Service::default().with_internal_loop(context, "s3-setup", async move {
        let status = LoopStatus::new("s3-setup");
        while status.record(Box::pin(setup.run()).await).is_none() {
            sleep(RETRY_INTERVAL).await;
        }
        done.send_replace(true);
    });
    Ok((service, SetupStatus(is_done)))
}

impl Setup {
    async fn run(&self) -> Result<(), String> {
        if let Some(key) = &self.key {
            let installed = Box::pin(self.keys.install_root_key(&self.passwords, key)).await;
            installed.map_err(|error| format!("cannot create root's key: {}", error.reason))?;
        }
        for bucket in &self.buckets {
            let (name, created) = (&bucket.name, bucket.create(&self.objects).await);
            created.map_err(|error| format!("cannot create the bucket {name}: {error}"))?;
        }
        Ok(())
    }
}

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
