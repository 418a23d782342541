//! Orders a certificate when there is none, or two thirds of its life have passed.
//!
//! CAs limit orders strictly. So a gateway orders only under a lock, after it has checked again, and after it
//! has stored the time of the next attempt, which then holds for all gateways and across restarts.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use synod_base::Backoff;
use synod_base::readable::cut;
use synod_client::background::{LoopStatus, essential};
use synod_client::single_node::while_locked;
use synod_client::{Kv, system_time};
use synod_request::kv::PutRequest;
use tokio::time::{sleep, timeout};

use super::Acme;
use super::certificates::parse;
use super::order::OrderError;
use super::records::{CERTIFICATES, CertificateStatus, LOCK};

impl Acme {
    /// Its tasks run until the runtime ends.
    pub(crate) fn start_renewals(self: &Arc<Self>) {
        for domain in &self.options.domains {
            tokio::spawn(essential("certificates", self.clone().keep_current(domain.clone())));
        }
    }

    async fn keep_current(self: Arc<Self>, domain: String) {
        let key = format!("{CERTIFICATES}{}", self.name_of(&domain));
        let status = LoopStatus::new("certificates");
        loop {
            if let Err(error) = Box::pin(self.wait_or_renew(&domain, &key, &status)).await {
                status.fail(format!("cannot get a certificate for {domain}: {error}"));
                sleep(RETRY_DELAY).await;
            }
        }
    }

    async fn wait_or_renew(
        &self,
        domain: &str,
        key: &str,
        status: &LoopStatus,
    ) -> Result<(), OrderError> {
        let seen = self.records.read(|keys| keys.get(key));
        let valid = self.load(domain).await?;
        let last = CertificateStatus::decode(seen.as_ref());
        let due = order_at(valid.as_ref(), &last);
        let changed = self.records.wait_for(|keys| (keys.get(key) != seen).then_some(()));
        if let Some(left) = due.checked_sub(system_time()) {
            // The last order may have been another gateway's.
            match &last.error {
                Some(why) => status.fail_now(format!("the last order for {domain} failed: {why}")),
                None => status.succeed(),
            }
            let _either_way = timeout(left.min(RELOAD_INTERVAL), changed).await;
            return Ok(());
        }
        // A restored copy withholds the account. That must not count as a failed order, with its backoff.
        self.secret(&self.name_of("@account"), None).await?;
        let _ordering = tokio::select! {
            ordering = self.ordering.lock() => ordering,
            () = changed => return Ok(()),
        };
        let renewal = Box::pin(async {
            let _attempt = status.long_attempt();
            self.renew(domain, key).await
        });
        while_locked(&self.options.kv, LOCK, LOCK_SECONDS, renewal).await?
    }

    async fn renew(&self, domain: &str, key: &str) -> Result<(), OrderError> {
        let (_, found) = self.options.kv.get(key.to_owned()).await?;
        let last = CertificateStatus::decode(found.as_ref().map(|found| &found.value));
        let valid = self.load(domain).await?;
        if order_at(valid.as_ref(), &last) > system_time() {
            return Ok(());
        }
        let retry_ms = || millis(system_time() + BACKOFF.delay(last.failures));
        let mut status = CertificateStatus {
            domain: domain.to_owned(),
            directory: self.options.directory.clone(),
            expires_ms: valid.map(|valid| millis(valid.end)),
            error: last.error.clone(),
            failures: last.failures.saturating_add(1),
            retry_ms: retry_ms(),
        };
        self.publish(key, &status).await?;
        let outcome = self.order_and_store(domain).await;
        status.error = outcome.as_ref().err().map(|error| cut(&error.to_string(), MAX_ERROR_CHARS));
        status.retry_ms = retry_ms();
        if let Some(error) = &status.error {
            tracing::error!("gateway: cannot get a certificate for {domain}: {error}");
        }
        if let Ok(valid) = &outcome {
            status.expires_ms = Some(millis(valid.end));
            // With a wrong clock, every new certificate is due at once.
            if renew_at(valid) > system_time() {
                (status.failures, status.retry_ms) = (0, 0);
            }
            tracing::info!("gateway: got a certificate for {domain}");
        }
        self.publish(key, &status).await
    }

    async fn order_and_store(&self, domain: &str) -> Result<Range<Duration>, OrderError> {
        let pem = Box::pin(self.order(domain)).await?;
        let (_, valid) = parse(&pem).ok_or(OrderError::UnusableCertificate)?;
        self.secret(&self.name_of(domain), Some(pem)).await?;
        Ok(valid)
    }

    async fn publish(&self, key: &str, status: &CertificateStatus) -> Result<(), OrderError> {
        let (key, value) = (key.to_owned().into(), json!(status).to_string().into());
        self.options.kv.put(PutRequest { key, value, ..PutRequest::default() }).await?;
        Ok(())
    }
}

fn order_at(valid: Option<&Range<Duration>>, status: &CertificateStatus) -> Duration {
    valid.map(renew_at).unwrap_or_default().max(Duration::from_millis(status.retry_ms))
}

fn renew_at(valid: &Range<Duration>) -> Duration {
    (valid.start + valid.end * 2) / 3
}

fn millis(time: Duration) -> u64 {
    time.as_millis() as u64
}

const BACKOFF: Backoff = Backoff::new(Duration::from_secs(15), Duration::from_hours(1));
const LOCK_SECONDS: i64 = 30;
const MAX_ERROR_CHARS: usize = 1000;
const RELOAD_INTERVAL: Duration = Duration::from_hours(1);
const RETRY_DELAY: Duration = Duration::from_secs(5);
