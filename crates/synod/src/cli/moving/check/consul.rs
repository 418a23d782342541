//! Checks a Consul datacenter for the differences in docs/reference/consul.md.
//! The URL's password is its token.

use std::collections::BTreeSet;

use bytes::Bytes;
use hyper::StatusCode;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use synod_net::http_client::HttpClient;

use super::{INDEX_KEY_BYTES, MAX_RESPONSE_BYTES, Report, TIMEOUT};
use crate::cli::moving::Source;
use crate::cli::moving::url::Url;
use crate::cli::{Failure, Outcome, http, output};

pub(super) async fn check(source: &Source, report: &mut Report) -> Outcome {
    let url = &Url::parse(source, 8500)?;
    match &list(url, "catalog/datacenters", report).await?[..] {
        [] => return Err(Failure::Failed(format!("{} is not a Consul agent", url.endpoints[0]))),
        [own] => report.note("start Synod with this --datacenter", text(own)),
        all => all.iter().for_each(|name| report.lacks("several datacenters", text(name))),
    }
    match get(url, "acl/policies").await?.0 {
        StatusCode::OK => report.lacks(ACLS, ""),
        StatusCode::FORBIDDEN => {
            report.lacks(ACLS, "");
            report.skip("all that the token may not read; use consul://:TOKEN@HOST", "");
        }
        _ => {}
    }
    for query in list(url, "query", report).await? {
        report.lacks("prepared queries", text(&query["Name"]));
    }
    for event in list(url, "event/list", report).await? {
        report.lacks("events", text(&event["Name"]));
    }
    for session in list(url, "session/list", report).await? {
        report.note("sessions and locks do not move; stop their holders", text(&session["Node"]));
        if matches!(text(&session["TTL"]), "" | "0s") {
            report
                .lacks("sessions that end with their node; give them a TTL", text(&session["ID"]));
        }
    }
    let instances = check_services(url, report).await?;
    check_health(&list(url, "health/state/any", report).await?, report);
    let keys = list(url, "kv/?recurse", report).await?;
    for pair in &keys {
        let key = text(&pair["Key"]);
        let value_bytes = text(&pair["Value"]).trim_end_matches('=').len() * 3 / 4;
        report.disk_bytes += (key.len() + value_bytes) as u64;
        if key.len() > MAX_KEY_BYTES || value_bytes > MAX_VALUE_BYTES {
            report.lacks("keys above 8 KiB or values above 512 KiB", key);
        }
    }
    // Every node keeps all of it in memory.
    report.index_bytes = report.disk_bytes + (keys.len() as u64 + instances) * 2 * INDEX_KEY_BYTES;
    let [keys, instances] = [keys.len() as u64, instances].map(output::count);
    report.source = format!("Consul with {keys} keys and {instances} service instances");
    report.skip("the endpoints that clients call; see docs/guides/consul.md", "");
    Ok(())
}

/// Returns the number of instances.
async fn check_services(url: &Url, report: &mut Report) -> Result<u64, Failure> {
    let (mut ids, mut count) = (BTreeSet::new(), 0);
    let services = read(url, "catalog/services", report).await?;
    for (name, _) in services.as_object().into_iter().flatten().filter(|own| own.0 != "consul") {
        let path = format!("catalog/service/{}", utf8_percent_encode(name, NON_ALPHANUMERIC));
        for instance in list(url, &path, report).await? {
            let id = text(&instance["ServiceID"]);
            count += 1;
            report.disk_bytes += instance.to_string().len() as u64;
            if !ids.insert(id.to_owned()) {
                report.lacks("the same service ID on several nodes", id);
            }
            if !text(&instance["ServiceKind"]).is_empty()
                || instance["ServiceConnect"]["Native"] == true
            {
                report.lacks("Consul's service mesh", name);
            }
        }
    }
    Ok(count)
}

fn check_health(checks: &[Value], report: &mut Report) {
    let mut ttl_ids = BTreeSet::new();
    for check in checks.iter().filter(|check| check["CheckID"] != "serfHealth") {
        let id = text(&check["CheckID"]);
        // The catalog has the target of an agent's check only in its output.
        let target = format!("{} {}", check["Definition"], check["Output"]);
        match text(&check["Type"]) {
            "udp" | "h2ping" | "docker" | "alias" | "os_service" => {
                report.lacks("checks by UDP, H2PING, Docker, an alias or an OS service", id);
            }
            "script" => report.lacks("script checks on the service's own machine", id),
            "ttl" if !ttl_ids.insert(id) => report.lacks("the same TTL check on several nodes", id),
            "ttl" => {}
            _ if ["localhost", "127.0.0.1", "[::1]"].iter().any(|own| target.contains(own)) => {
                report.lacks("checks of localhost, because a Synod node runs them", id);
            }
            _ => {}
        }
        if text(&check["ServiceID"]).is_empty() {
            report.note("an agent's node check would apply to all services in Synod", id);
        }
    }
}

async fn list(url: &Url, path: &str, report: &mut Report) -> Result<Vec<Value>, Failure> {
    Ok(read(url, path, report).await?.as_array_mut().map(std::mem::take).unwrap_or_default())
}

async fn read(url: &Url, path: &str, report: &mut Report) -> Result<Value, Failure> {
    let (status, body) = get(url, path).await?;
    match serde_json::from_slice(&body) {
        Ok(value) if status == StatusCode::OK => return Ok(value),
        // There are no keys.
        _ if status == StatusCode::NOT_FOUND && path.starts_with("kv/") => {}
        _ => report.skip("requests that failed", &format!("{path} ({status})")),
    }
    Ok(Value::Null)
}

async fn get(url: &Url, path: &str) -> Result<(StatusCode, Bytes), Failure> {
    let endpoint = &url.endpoints[0];
    let failed = |why: &dyn std::fmt::Display| Failure::Failed(format!("{endpoint}: {why}"));
    let mut request = http::request(endpoint, &format!("/v1/{path}"), None);
    if let Some(login) = &url.access.credentials {
        request = request.header("x-consul-token", &login.password);
    }
    let request = request.body(Bytes::new()).map_err(|error| failed(&error))?;
    let client = HttpClient::new(&url.access);
    let fetch = Box::pin(client.fetch(endpoint, request, MAX_RESPONSE_BYTES));
    let response =
        tokio::time::timeout(TIMEOUT, fetch).await.map_err(|_| failed(&"no response"))?;
    let response = response.map_err(|error| failed(&error))?;
    Ok((response.status(), response.into_body()))
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

const ACLS: &str = "ACL tokens; create users and roles in their place";
const MAX_KEY_BYTES: usize = 8 * 1024;
const MAX_VALUE_BYTES: usize = 512 * 1024;
