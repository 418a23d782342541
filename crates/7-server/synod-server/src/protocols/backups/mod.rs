//! Backups of the whole cluster: the gRPC method that streams one, the schedule, and their metrics.

mod bases;
mod console;
mod continuous;
mod host;
mod key_report;
mod location_report;
mod schedule;
mod status;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use futures_util::{StreamExt, stream};
use synod_api::etcd::Rejection;
use synod_api::etcd::service::is_grpc;
use synod_archive::{BACKUP_PATH, BackupRequest, Message, VIEWS_PATH};
use synod_base::Wire;
use synod_client::{Embedded, NodeHandle};
use synod_net::grpc_frames::{read_message, respond_with};
use synod_net::metrics::AddMetric;
use synod_net::response::text;
use synod_node::RequestError;
use synod_protocol::Service;
use synod_state::auth::AuthQuestion;
use synod_tables::Ask;
use tokio::sync::mpsc;
use tonic::Status;

use super::ServerContext;
use super::tables::permissions;
use crate::backup::Backups;
use crate::methods::post;
use crate::settings::{BACKUP_INCREMENTAL, BACKUP_KEY_FILE, RECOVERY_WINDOW};
use bases::Bases;
use continuous::{Continuous, NewestMoment};
use key_report::KeyReport;
use location_report::LocationReport;
use schedule::Scheduler;
use status::BackupStatus;

pub(super) fn start(context: &ServerContext<'_>) -> Option<Service> {
    let (node, stop) = (context.node.clone(), context.stop.clone());
    let backups = Backups::new(context.engine.clone(), node.clone(), context.tables.clone(), stop);
    let (kv, schedule) = (Embedded::new(node.clone()), context.extra.backups.clone());
    let status =
        context.metrics.with(|registry| BackupStatus::new(&kv, schedule.as_ref(), registry));
    synod_console::Tile::register(context, "Backups", console::summary);
    let mut service = Service::default();
    if let Some(schedule) = schedule {
        let is_incremental = context.extra.settings.value(&BACKUP_INCREMENTAL).unwrap_or(false);
        let key_file = context.extra.settings.value(&BACKUP_KEY_FILE);
        let bases = context.extra.settings.value(&RECOVERY_WINDOW).map(|window| {
            let (location, key_file) = (schedule.location.clone(), key_file.clone());
            Bases { window, location, key_file, kv: kv.clone(), backups: backups.clone() }
        });
        if bases.is_some() {
            let help = "Seconds since the newest moment that the continuous backup can restore";
            let newest = NewestMoment::default();
            context.extensions().insert(newest.clone());
            synod_console::Tile::register(
                context,
                "Continuous backup",
                console::continuous_summary,
            );
            let continuous = Continuous {
                newest,
                location: schedule.location.clone(),
                key_file: key_file.clone(),
                node: node.clone(),
                own_id: context.node_id,
                router: context.tables.clone(),
                age_seconds: context
                    .metrics
                    .with(|all| all.add("synod_backup_cut_age_seconds", help)),
            };
            service = service.with_loop(context, "continuous-backup", continuous.run());
        }
        let scheduler = Scheduler {
            schedule,
            bases,
            is_incremental,
            key_file,
            engine_path: context.folder.engine_path(),
            report: context.metrics.with(LocationReport::new),
            keys: context.metrics.with(KeyReport::new),
            kv,
            backups: backups.clone(),
            status: status.clone(),
            host: host::describe(context.options.advertised_peer_urls()),
            has_inherited: Default::default(),
            retention: Default::default(),
        };
        service = service.with_loop(context, "backups", scheduler.run());
    }
    service.routes = Router::new()
        .route(BACKUP_PATH, post(answer))
        .route(VIEWS_PATH, post(answer))
        .with_state((node, backups));
    Some(service.with_internal_loop(context, "backup-metrics", async move {
        status.update_metrics().await
    }))
}

async fn answer(
    State((node, backups)): State<(NodeHandle, Backups)>,
    request: Request,
) -> Response {
    if !is_grpc(request.headers()) {
        return text(StatusCode::NOT_FOUND, "404 page not found\n");
    }
    match start_if_authorized(&node, &backups, request).await {
        Ok(Some(mut messages)) => {
            let messages = stream::poll_fn(move |context| messages.poll_recv(context));
            respond_with(messages.map(|message| message.to_bytes()))
        }
        Ok(None) => Status::invalid_argument("the backup request is malformed").into_http(),
        Err(error) => Status::from(Rejection::from(error)).into_http(),
    }
}

/// A backup has all data and the password hashes, so it needs the root role.
async fn start_if_authorized(
    node: &NodeHandle,
    backups: &Backups,
    mut request: Request,
) -> Result<Option<mpsc::Receiver<Message>>, RequestError> {
    let who = permissions::caller(request.extensions_mut().remove())?;
    if request.uri().path() == VIEWS_PATH {
        if let Some(who) = who {
            node.on_behalf_of(who).authorize(AuthQuestion::IsRoot).await?;
        }
        let wanted = read_message(request.into_body(), MAX_VIEW_REQUEST_BYTES).await;
        return Ok(wanted.map(|request| backups.answer(request)));
    }
    let wanted = read_message(request.into_body(), MAX_REQUEST_BYTES).await;
    match (&wanted, who) {
        // A right on all tables covers no internal or deleted one, and no Redis keys.
        (Some(BackupRequest::StaleTable(table)), who)
            if !table.contains(':') && table != synod_tables::REDIS_TABLE =>
        {
            permissions::check(node, who.as_ref(), &Ask::Describe { table: table.clone() }).await?;
        }
        (_, Some(who)) => node.on_behalf_of(who).authorize(AuthQuestion::IsRoot).await?,
        (_, None) => {}
    }
    if !matches!(wanted, Some(BackupRequest::StaleTable(_))) {
        synod_client::audit::mark_change("");
    }
    Ok(wanted.map(|request| backups.stream(request)))
}

const MAX_REQUEST_BYTES: usize = 1024;
const MAX_VIEW_REQUEST_BYTES: usize = 256 * 1024;
