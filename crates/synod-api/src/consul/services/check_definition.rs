//! A check as Consul's clients define it, and what it is in the registry.

use std::collections::BTreeMap;

use serde::Deserialize;
use synod_registry::{Check, Instance, Probe, Status, Verdict};

use super::foreign::{Foreign, Label};
use super::{NODES, is_by_consul};
use crate::consul::Failure;
use crate::consul::body::{Time, seconds};

/// A check, alone or within a service.
#[derive(Clone, PartialEq, Debug, Default, Deserialize)]
#[serde(default)]
pub struct CheckDefinition {
    id: String,
    check_id: String,
    name: String,
    notes: String,
    service_id: String,
    status: String,
    output: String,
    http: String,
    method: String,
    header: BTreeMap<String, Vec<String>>,
    body: String,
    tcp: String,
    grpc: String,
    grpc_use_tls: bool,
    tls_skip_verify: bool,
    #[serde(alias = "args")]
    script_args: Vec<String>,
    ttl: Time,
    interval: Time,
    timeout: Time,
    success_before_passing: u32,
    failures_before_warning: u32,
    failures_before_critical: u32,
    deregister_critical_service_after: Time,
    // These are read to be refused.
    tcp_use_tls: bool,
    tls_server_name: String,
    udp: String,
    h2ping: String,
    script: String,
    docker_container_id: String,
    os_service: String,
    alias_node: String,
    alias_service: String,
}

/// A check that an instance can be given.
#[derive(Clone, Debug)]
pub struct DefinedCheck {
    /// As the registry has it.
    pub check: Check,
    /// Consul's id of its instance; empty for a check of the node.
    pub service_id: String,
    /// What it is said to have found.
    pub verdict: Verdict,
    label: Label,
}

/// The body of `agent/check/update`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Heartbeat {
    status: String,
    output: String,
}

impl CheckDefinition {
    /// One that is registered with the agent by itself.
    pub fn alone(&self, may_run_programs: bool) -> Result<DefinedCheck, Failure> {
        if self.name.is_empty() {
            return Err(Failure::bad("Missing check name"));
        }
        self.defined(&self.name, self.probe(may_run_programs)?)
    }

    /// One of the catalog, which nobody probes.
    pub(super) fn told(&self) -> Result<DefinedCheck, Failure> {
        self.defined(&self.name, Probe::Told)
    }

    pub(super) fn defined(&self, usual_id: &str, probe: Probe) -> Result<DefinedCheck, Failure> {
        let id = [&self.check_id, &self.id].into_iter().find(|id| !id.is_empty());
        let usual = Check::new(id.map_or(usual_id, String::as_str), probe);
        let millis = |time: Time, usual| time.millis().map_or(usual, |ms| ms.max(LEAST_MS));
        let deregister_after = self.deregister_critical_service_after.millis();
        let check = Check {
            interval_ms: millis(self.interval, usual.interval_ms),
            timeout_ms: millis(self.timeout, usual.timeout_ms),
            initial: if self.status.is_empty() { Status::Critical } else { status(&self.status)? },
            successes_before_passing: self.success_before_passing,
            failures_before_warning: self.failures_before_warning,
            failures_before_critical: self.failures_before_critical,
            deregister_after_ms: deregister_after.map_or(0, |ms| ms.max(LEAST_CRITICAL_MS)),
            ..usual
        };
        Ok(DefinedCheck {
            service_id: self.service_id.clone(),
            verdict: Verdict::new(check.initial, &self.output),
            label: Label { name: self.name.clone(), notes: self.notes.clone() },
            check,
        })
    }

    pub(super) fn probe(&self, may_run_programs: bool) -> Result<Probe, Failure> {
        self.refuse_unsupported()?;
        let Ok([probe]) = <[Probe; 1]>::try_from(self.probes()) else {
            let wanted = "exactly one of HTTP, TCP, GRPC, TTL and ScriptArgs";
            return Err(Failure::bad(format!("Invalid check: it needs {wanted}")));
        };
        if matches!(probe, Probe::Exec { .. }) && !may_run_programs {
            let advice = "start the nodes with --check-commands to allow them";
            return Err(Failure::bad(format!("Scripts are disabled on this agent; {advice}")));
        }
        if !probe.is_reported() && self.interval.0.is_zero() {
            return Err(Failure::bad("Invalid check: Interval must be > 0"));
        }
        Ok(probe)
    }

    fn probes(&self) -> Vec<Probe> {
        let skip_verify = self.tls_skip_verify;
        let (address, service) = self.grpc.split_once('/').unwrap_or((&self.grpc, ""));
        let probes = [
            (!self.http.is_empty()).then(|| Probe::Http {
                url: self.http.clone(),
                method: if self.method.is_empty() { "GET".into() } else { self.method.clone() },
                headers: self.header.clone(),
                body: self.body.clone(),
                skip_verify,
            }),
            (!self.tcp.is_empty()).then(|| Probe::Tcp { address: self.tcp.clone() }),
            (!self.grpc.is_empty()).then(|| Probe::Grpc {
                address: address.to_owned(),
                service: service.to_owned(),
                tls: self.grpc_use_tls,
                skip_verify,
            }),
            self.script_args.first().map(|_| Probe::Exec { command: self.script_args.clone() }),
            self.ttl.millis().map(|_| Probe::Ttl { seconds: seconds(self.ttl.0) }),
        ];
        probes.into_iter().flatten().collect()
    }

    fn refuse_unsupported(&self) -> Result<(), Failure> {
        let fields = [
            ("UDP", &self.udp),
            ("H2PING", &self.h2ping),
            ("Script", &self.script),
            ("DockerContainerID", &self.docker_container_id),
            ("OSService", &self.os_service),
            ("AliasNode", &self.alias_node),
            ("AliasService", &self.alias_service),
            ("TLSServerName", &self.tls_server_name),
        ];
        let used = fields.iter().find(|(_, value)| !value.is_empty()).map(|(name, _)| *name);
        match used.or(self.tcp_use_tls.then_some("TCPUseTLS")) {
            Some(name) => Err(Failure::unsupported(&format!("checks with {name}"))),
            None => Ok(()),
        }
    }
}

impl DefinedCheck {
    /// Gives it to an instance, in the place of one with its id. A mere `:PORT` is on its host.
    pub fn add_to(&self, instance: &mut Instance) {
        let mut check = self.check.clone();
        if instance.service == NODES {
            check.deregister_after_ms = 0;
        }
        if let Probe::Tcp { address } | Probe::Grpc { address, .. } = &mut check.probe
            && let Some(Ok(port)) = address.strip_prefix(':').map(str::parse)
        {
            *address =
                Instance { host: instance.host.clone(), port, ..Instance::default() }.address();
        }
        let mut foreign = Foreign::of(instance);
        match self.label == Label::default() && is_by_consul(instance) {
            true => foreign.labels.remove(&check.id),
            false => foreign.labels.insert(check.id.clone(), self.label.clone()),
        };
        instance.foreign = foreign.to_value();
        match instance.checks.iter_mut().find(|old| old.id == check.id) {
            Some(old) => *old = check,
            None => instance.checks.push(check),
        }
    }
}

impl Heartbeat {
    /// What it says.
    pub fn verdict(&self) -> Result<Verdict, Failure> {
        Ok(Verdict::new(status(&self.status)?, &self.output))
    }
}

pub(crate) fn status(word: &str) -> Result<Status, Failure> {
    let mut all = [Status::Passing, Status::Warning, Status::Critical].into_iter();
    let found = all.find(|status| status.word() == word);
    found.ok_or_else(|| Failure::bad(format!("Invalid check status: '{word}'")))
}

/// Shorter intervals and timeouts are raised to what the registry takes.
const LEAST_MS: u64 = 100;
/// As in Consul, whose users name shorter times and rely on this one while their service starts.
const LEAST_CRITICAL_MS: u64 = 60_000;
