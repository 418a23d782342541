//! The metrics and default alert rules about a node's certificates, and about ports without authentication.
//!
//! `synod doctor` reads these metrics, because expired peer certificates leave no leader to verify a
//! password. Rules are keys, which etcd's clients count, so each is added only when it would first fire.

use std::convert::Infallible;
use std::fmt;
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::Gauge;
use synod_alerts::Alerts;
use synod_client::background::LoopStatus;
use synod_client::single_node::while_leader;
use synod_client::{ClientError, Embedded};
use synod_net::auth::AuthSnapshot;
use synod_net::expiry::{Certificate, CertificateMonitor};
use synod_net::metrics::AddMetric;
use synod_net::tls::{Port, self_signed_files};
use synod_protocol::Service;
use synod_routing::status::GatewayStatus;
use tokio::sync::watch;
use tokio::time::sleep;

use super::ServerContext;
use super::alerts::AlertState;
use crate::config::listeners::{certified_listeners, listener_users};
use crate::listeners::Listeners;
use crate::pki;
use crate::settings::CERT_LIFETIME;

/// Call it before the protocols start: they take their sockets, and add their own certificates.
pub(super) fn start(context: &ServerContext<'_>, listeners: &Listeners) -> Service {
    let (certificates, ports) = (certificates(context), Ports::new(context, listeners));
    context.extensions().insert(certificates.clone());
    let gateway_problems: Gauge = context.metrics.with(|registry| {
        registry.register_collector(Box::new(ports.clone()));
        registry.add(
            "synod_standalone_certificate_problems",
            "Certificate problems of standalone gateways and mesh proxies; on the leader, while \
             alerts are in use",
        )
    });
    let (kv, alerts) = (Embedded::new(context.node.clone()), context.alert_state.clone());
    let warnings = Warnings { certificates, ports, gateway_problems, kv, alerts };
    Service::default().with_internal_loop(context, "certificate-checks", async move {
        tokio::select! {
            _ = warnings.certificates.run() => {}
            _ = Box::pin(warnings.add_rules()) => {}
            _ = Box::pin(warnings.follow_gateways()) => {}
        }
    })
}

fn certificates(context: &ServerContext<'_>) -> CertificateMonitor {
    let (monitor, options) = (context.supervisor.certificates().clone(), context.options);
    let issued = options.data.join(pki::DIRECTORY);
    for (port, tls, [own, dialing, authorities]) in [
        (Port::Client, &options.client_tls, ["server", "client", "client-ca"]),
        (Port::Peer, &options.peer_tls, ["peer", "peer-client", "peer-ca"]),
    ] {
        let generated = tls.auto.then(|| self_signed_files(context.folder.path(), port));
        match (tls.identity.clone().or(generated), context.settings.value(&CERT_LIFETIME)) {
            (Some(files), Some(lifetime)) if files.certificate.starts_with(&issued) => {
                monitor.add(move || {
                    vec![Certificate::from_identity(own, &files).with_lifetime(lifetime)]
                });
            }
            (files, _) => monitor.add_identity(own, files),
        }
        monitor.add_identity(dialing, tls.own_client_identity.clone());
        monitor.add_authorities(authorities, tls.authorities.clone());
    }
    // The supervisor outlives the node, so this must not hold a handle on it.
    let alerts = context.alert_state.settings.clone();
    monitor.add(move || {
        let pem = alerts.read(|all| all.webhook()?.authorities.clone());
        Vec::from_iter(pem.map(|pem| Certificate::from_pem("webhook-ca", pem.as_bytes())))
    });
    monitor
}

struct Warnings {
    certificates: CertificateMonitor,
    ports: Ports,
    gateway_problems: Gauge,
    kv: Embedded,
    alerts: AlertState,
}

impl Warnings {
    async fn add_rules(&self) -> Infallible {
        let (status, alerts) = (LoopStatus::periodic("default-alert-rules"), Alerts::new(&self.kv));
        let mut added = Vec::new();
        loop {
            sleep(INTERVAL).await;
            let are_due = [
                !self.certificates.problems().is_empty(),
                self.gateway_problems.get() > 0,
                self.alerts.is_in_use() && self.ports.states().any(|(_, is_open)| is_open),
            ];
            let mut rules = RULES.into_iter().zip(are_due);
            match rules.find(|((name, _), is_due)| *is_due && !added.contains(name)) {
                Some(((name, rule), _)) => {
                    let result = alerts.add_default_rule(name, rule).await;
                    added.extend(status.record(result).map(|()| name));
                }
                None => status.succeed(),
            }
        }
    }

    async fn follow_gateways(&self) -> Infallible {
        loop {
            while_leader(self.kv.node(), Box::pin(self.poll_gateways())).await;
            self.gateway_problems.set(0);
        }
    }

    async fn poll_gateways(&self) {
        let status = LoopStatus::periodic("certificate-checks");
        loop {
            if let Some(count) = status.record(self.count_gateway_problems().await) {
                self.gateway_problems.set(count as i64);
            }
            sleep(INTERVAL).await;
        }
    }

    async fn count_gateway_problems(&self) -> Result<usize, ClientError> {
        if !self.alerts.is_in_use() {
            return Ok(0);
        }
        let mut all = GatewayStatus::list(&self.kv).await?;
        all.extend(GatewayStatus::list_proxies(&self.kv).await?);
        Ok(all.iter().map(|status| status.certificate_problems.len()).sum())
    }
}

#[derive(Clone)]
struct Ports {
    /// Each name, whether other machines can connect without a certificate, and whether they then need no
    /// password even if there are users.
    exposed: Vec<(&'static str, bool, bool)>,
    is_insecure: bool,
    users: watch::Receiver<AuthSnapshot>,
    is_ready: watch::Receiver<bool>,
}

impl Ports {
    fn new(context: &ServerContext<'_>, listeners: &Listeners) -> Ports {
        let (options, mut exposed) = (context.options, Vec::new());
        let (certified, with_user) =
            (certified_listeners(&context.settings), listener_users(&context.settings));
        // Behind a gateway, the services check their own users.
        for (name, sockets, endpoints) in
            listeners.by_name().filter(|(name, ..)| !name.starts_with("gateway"))
        {
            let needs_certificate = match name {
                "peer" => options.peer_tls.demands_certificates(),
                _ => pki::requires_certificate(options, &context.settings, name),
            };
            let (mut is_exposed, mut skips_login) = (false, name == "peer");
            for (index, one) in sockets.iter().enumerate() {
                let listener = endpoints.get(index).and_then(|entry| entry.name.as_ref());
                let is_verified = one.is_tls
                    && (needs_certificate || listener.is_some_and(|name| certified.contains(name)));
                if !is_verified && one.socket.local_addr().is_ok_and(|a| !a.ip().is_loopback()) {
                    is_exposed = true;
                    skips_login |= listener.is_some_and(|name| with_user.contains_key(name));
                }
            }
            exposed.push((name, is_exposed, skips_login));
        }
        let (users, is_ready) = (context.users.clone(), context.is_ready.clone());
        Ports { exposed, is_insecure: options.insecure, users, is_ready }
    }

    /// Each name, and whether the port admits anyone.
    fn states(&self) -> impl Iterator<Item = (&'static str, bool)> {
        // A node that is joining does not know the users yet.
        let lacks_users = *self.is_ready.borrow() && !self.users.borrow().enabled;
        let exposed = self.exposed.iter();
        exposed.map(move |&(name, is_exposed, skips_login)| {
            (name, is_exposed && (lacks_users || skips_login))
        })
    }
}

impl Collector for Ports {
    fn encode(&self, mut out: DescriptorEncoder<'_>) -> fmt::Result {
        let help = "1 if other machines can use the port without a password or a certificate.";
        let mut family =
            out.encode_descriptor("synod_port_unauthenticated", help, None, MetricType::Gauge)?;
        let insecure = if self.is_insecure { "true" } else { "false" };
        for (port, is_open) in self.states() {
            let labels = [("port", port), ("insecure", insecure)];
            family.encode_family(&labels)?.encode_gauge(&i64::from(is_open))?;
        }
        Ok(())
    }
}

impl fmt::Debug for Ports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.exposed.fmt(f)
    }
}

/// The delay covers the moment between the replacements of a certificate and its key.
const RULES: [(&str, &str); 3] = [
    ("certificate-expiry", "synod_certificate_problems over 0 for 10s"),
    ("gateway-certificate-expiry", "synod_standalone_certificate_problems over 0 for 10s"),
    ("unauthenticated-port", "synod_port_unauthenticated over 0 for 10s"),
];
const INTERVAL: Duration = Duration::from_secs(5);
