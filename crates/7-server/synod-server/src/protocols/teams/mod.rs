//! Teams: their administration, the deletion of their objects, and the reports of their usage.
//!
//! What a team owns is in `synod_base::teams::KINDS`. Its limits are enforced where each write arrives
//! (`synod-tables/src/router/quotas.rs`, `synod-node/src/teams.rs`).

mod api;
mod console;
mod members;
mod objects;
mod upkeep;

use std::io;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use synod_client::Embedded;
use synod_file_service::FileService;
use synod_files::Files;
use synod_kafka::Broker;
use synod_net::auth::AuthSnapshot;
use synod_protocol::outside::OutsideGate;
use synod_protocol::{Context, Protocol, Service, Sockets};
use synod_tables::{FileSizes, Router};
use tokio::sync::watch;

pub(super) const PROTOCOL: Protocol = Protocol::new(start);

/// The services in which teams have objects, with the node's rights.
struct Teams {
    kv: Embedded,
    router: Router,
    broker: Arc<Broker>,
    files: Files,
    file_service: FileService,
    users: watch::Receiver<AuthSnapshot>,
    outside: OutsideGate,
}

fn start(context: &Context, _: &mut Sockets) -> io::Result<Service> {
    let teams = Arc::new(Teams {
        kv: Embedded::new(context.node.clone()),
        router: context.tables.clone(),
        broker: context.extensions().get()?,
        files: context.extensions().get()?,
        file_service: context.extensions().get()?,
        users: context.users.clone(),
        outside: context.outside(),
    });
    context.tables.set_file_sizes(Arc::<Teams>::downgrade(&teams));
    console::section(context.tables.clone()).register(context);
    Ok(upkeep::add_to(Service::new(api::routes(context, teams.clone())), context, teams))
}

impl FileSizes for Teams {
    fn of_teams(&self, teams: Vec<String>) -> BoxFuture<'_, Result<Vec<u64>, String>> {
        Box::pin(async move {
            let sizes = self.file_service.team_sizes(teams).await;
            sizes.map_err(|error| format!("cannot read the sizes of files: {error}"))
        })
    }
}
