//! Tables: one method of gRPC for the SDK, JSON over HTTP for everybody else, and the reconciler beside them.
//!
//! The node's router may do everything, so whatever comes from outside passes `permissions.rs` first.

mod grpc;
mod http;
mod metered;
pub(super) mod permissions;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::routing::post;
use prometheus_client::metrics::gauge::Gauge;
use synod_base::units;
use synod_client::NodeHandle;
use synod_net::auth::logins::Logins;
use synod_protocol::{Context, Protocol, Service, Setting, SettingError, SettingKind, Sockets};
use synod_tables::{ASK_PATH, DEFAULT_REPLACE_AFTER, ReconcilerEvent, reconcile_with};

use metered::MeteredRouter;

pub(super) const PROTOCOL: Protocol =
    Protocol { settings: &[REPLACE_AFTER], ..Protocol::new(start) };

const REPLACE_AFTER: Setting = Setting::new(
    "replace-after",
    SettingKind::Text { value_name: "DURATION", validate: |text| replace_after(text).map(drop) },
    "Rebuild a member's partitions on the other nodes after it has been down for this long, or \
     `never`; use the same on all nodes [default: 10m]",
);

fn replace_after(text: &str) -> Result<Option<Duration>, SettingError> {
    match units::duration(text) {
        _ if text == "never" => Ok(None),
        Ok(time) if !time.is_zero() => Ok(Some(time)),
        _ => Err(SettingError::InvalidText {
            reason: "expected a positive duration such as 10m, or `never`".into(),
        }),
    }
}

fn start(context: &Context, _: &mut Sockets) -> io::Result<Service> {
    let (router, mut stop) = (context.tables.clone(), context.stop.clone());
    let api = TableApi {
        node: context.node.clone(),
        router: context.metrics.with(|registry| MeteredRouter::new(router.clone(), registry)),
        logins: Logins::new(context.passwords.clone()),
    };
    let setting = context.settings.get(&REPLACE_AFTER);
    let replace_after = setting.map_or(Ok(Some(DEFAULT_REPLACE_AFTER)), replace_after);
    let replace_after = replace_after.map_err(io::Error::other)?;
    let unavailable = Gauge::default();
    let help =
        "Partitions that cannot serve; only the leader of the coordination group counts them";
    context
        .metrics
        .with(|all| all.register("synod_partitions_unavailable", help, unavailable.clone()));
    let routes = http::routes().route(ASK_PATH, post(grpc::answer));
    Ok(Service::new(routes.with_state(Arc::new(api))).with_task(async move {
        tokio::select! {
            () = reconcile_with(router, replace_after, |event| report(event, &unavailable)) => {}
            _ = stop.wait_for(|stop| *stop) => {}
        }
    }))
}

fn report(event: ReconcilerEvent, unavailable: &Gauge) {
    match event {
        ReconcilerEvent::Unavailable(count) => drop(unavailable.set(count as i64)),
        ReconcilerEvent::Replacing(name) => {
            tracing::warn!("member {name} stays down; rebuilding its replicas on the other nodes");
        }
        ReconcilerEvent::Readmitted(name) => {
            tracing::warn!("member {name} has returned, and takes replicas again");
        }
        _ => {}
    }
}

/// What the routes share.
struct TableApi {
    node: NodeHandle,
    router: MeteredRouter,
    logins: Logins,
}
