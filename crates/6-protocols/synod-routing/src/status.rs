//! What each gateway publishes about itself for the command line and the console.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use synod_base::LeaseId;
use synod_client::{ClientError, Kv};
use synod_request::kv::PutRequest;

use crate::keys;
use crate::table::RouteTable;

/// One running gateway.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct GatewayStatus {
    pub name: String,
    pub addresses: Vec<String>,
    /// The version of the routes in use.
    pub version: u64,
    /// Why it does not use the current version.
    pub error: Option<String>,
    /// By route, for the routes that had requests in the last interval.
    pub traffic: BTreeMap<String, Traffic>,
    /// The same by the service that was called.
    pub calls: BTreeMap<String, Traffic>,
    /// The service for which a mesh proxy makes its calls.
    pub service: Option<String>,
    /// Unix time; only for a mesh proxy.
    pub identity_expires_ms: Option<u64>,
    /// The version of the route file's schema that it knows.
    pub schema: u32,
    /// The last error of each background task that keeps failing. A node reports those of its own gateway.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub failing_tasks: BTreeMap<String, String>,
    /// A sentence for each certificate that needs attention. A node reports those of its own gateway.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub certificate_problems: Vec<String>,
}

/// A route's recent traffic. All values are per second.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Traffic {
    pub requests: f32,
    pub errors: f32,
    pub rate_limited: f32,
    /// By position in [`LATENCY_BOUNDS_MICROS`]. Empty buckets are left out.
    pub latencies: BTreeMap<usize, f32>,
}

impl GatewayStatus {
    /// All running gateways, by name.
    pub async fn list<K: Kv>(kv: &K) -> Result<Vec<GatewayStatus>, ClientError> {
        let (_, found) = keys::list(kv, keys::STATUS).await?;
        let decoded = found.iter().filter_map(|one| serde_json::from_slice(&one.value).ok());
        let mut all: Vec<GatewayStatus> = decoded.collect();
        synod_base::sort::by(&mut all, |a, b| a.name.cmp(&b.name));
        Ok(all)
    }

    /// All running mesh proxies, by service. That is taken from the key, which permissions apply to.
    pub async fn list_proxies<K: Kv>(kv: &K) -> Result<Vec<GatewayStatus>, ClientError> {
        let (_, found) = keys::list(kv, keys::PROXIES).await?;
        let decoded = found.iter().filter_map(|one| {
            let (service, _) =
                str::from_utf8(&one.key[keys::PROXIES.len()..]).ok()?.split_once('/')?;
            Some(GatewayStatus {
                service: Some(service.into()),
                ..serde_json::from_slice(&one.value).ok()?
            })
        });
        Ok(decoded.collect())
    }

    /// Stores it until `lease` ends.
    pub async fn publish<K: Kv>(&self, kv: &K, lease: LeaseId) -> Result<(), ClientError> {
        let prefix = match &self.service {
            Some(service) => format!("{}{service}/", keys::PROXIES),
            None => keys::STATUS.to_owned(),
        };
        // The suffix keeps tools from taking the key for a lock, which ends with its lease.
        let put = keys::put(format!("{prefix}{lease}.json"), self);
        kv.put(PutRequest { lease, ..put }).await.map(drop)
    }
}

impl Traffic {
    pub(crate) fn add(&mut self, other: &Traffic) {
        self.requests += other.requests;
        self.errors += other.errors;
        self.rate_limited += other.rate_limited;
        for (bucket, rate) in &other.latencies {
            *self.latencies.entry(*bucket).or_default() += rate;
        }
    }

    /// The bound of the bucket that contains the quantile: infinite for the last, and `None` without traffic.
    #[must_use]
    pub fn latency_ms(&self, quantile: f32) -> Option<f64> {
        let mut rest = self.latencies.values().sum::<f32>() * quantile;
        let (bucket, _) = self.latencies.iter().find(|(_, rate)| {
            rest -= *rate;
            rest <= 0.0
        })?;
        Some(
            LATENCY_BOUNDS_MICROS.get(*bucket).map_or(f64::INFINITY, |micros| *micros as f64 / 1e3),
        )
    }

    /// [`Self::latency_ms`], for people.
    #[must_use]
    pub fn describe_latency(&self, quantile: f32) -> String {
        match self.latency_ms(quantile) {
            Some(f64::INFINITY) => ">60 s".into(),
            Some(ms) => format!("<{ms} ms"),
            None => "-".into(),
        }
    }
}

/// The traffic of all gateways together, for the routes that had requests.
#[must_use]
pub fn total_traffic(gateways: &[GatewayStatus]) -> BTreeMap<&str, Traffic> {
    let mut totals: BTreeMap<&str, Traffic> = BTreeMap::new();
    for (route, traffic) in gateways.iter().flat_map(|gateway| &gateway.traffic) {
        totals.entry(route).or_default().add(traffic);
    }
    totals
}

/// The headings of [`route_rows`].
pub const ROUTE_COLUMNS: [&str; 8] =
    ["Route", "Match", "Targets", "Requests/s", "Errors/s", "Limited/s", "p50", "p99"];

/// The traffic of all gateways together: the file's routes, then any others that had requests.
#[must_use]
pub fn route_rows(table: &RouteTable, gateways: &[GatewayStatus]) -> Vec<[String; 8]> {
    let mut totals = total_traffic(gateways);
    let row = |name: &str, matches, targets, total: Traffic| {
        let [requests, errors, limited] =
            [total.requests, total.errors, total.rate_limited].map(|rate| format!("{rate:.1}"));
        let [p50, p99] = [0.5, 0.99].map(|quantile| total.describe_latency(quantile));
        [name.to_owned(), matches, targets, requests, errors, limited, p50, p99]
    };
    let mut rows = Vec::new();
    for route in table.routes() {
        let total = totals.remove(route.name.as_str()).unwrap_or_default();
        rows.push(row(&route.name, route.describe_match(), route.describe_targets(), total));
    }
    rows.extend(totals.into_iter().map(|(name, total)| row(name, "-".into(), "-".into(), total)));
    rows
}

/// The upper bounds of the latency histogram's buckets. One more bucket has no bound.
pub const LATENCY_BOUNDS_MICROS: [u64; 17] = [
    250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000,
    2_500_000, 5_000_000, 10_000_000, 30_000_000, 60_000_000,
];
