//! Every page and action. A GET of an action's path asks, or shows what it is about; a POST does it.

use futures_util::future::LocalBoxFuture;
use synod_net::html::Section;

use super::fields::Link;
use super::frame::Page;
use super::pages::{
    alerts, instance, jobs, key, keys, locks, nodes, overview, services, tables, tasks,
};
use super::refused::Refused;
use super::visit::Visit;

/// One path.
pub(super) struct Route {
    pub section: Section,
    pub path: &'static str,
    pub show: Handler<Page>,
    pub action: Option<Action>,
}

/// What a POST does.
pub(super) struct Action {
    /// Answers with where to go afterwards.
    pub run: Handler<Link>,
    /// What is said there.
    pub done: &'static str,
}

type Handler<T> = fn(&Visit) -> LocalBoxFuture<'_, Result<T, Refused>>;

/// Boxes the functions, so that they fit one table.
macro_rules! route {
    ($section:ident, $path:expr, $show:path) => {
        Route {
            section: Section::$section,
            path: $path,
            show: |visit| Box::pin($show(visit)),
            action: None,
        }
    };
    ($section:ident, $path:expr, $show:path, $run:path, $done:literal) => {
        Route {
            action: Some(Action { run: |visit| Box::pin($run(visit)), done: $done }),
            ..route!($section, $path, $show)
        }
    };
}

pub(super) const ROUTES: &[Route] = &[
    route!(Overview, "/", overview::show),
    route!(Nodes, "/console/nodes", nodes::list),
    route!(Nodes, nodes::LEAD, nodes::ask_lead, nodes::lead, "Leadership transferred."),
    route!(Nodes, nodes::PROMOTE, nodes::ask_promote, nodes::promote, "Member promoted to voter."),
    route!(Nodes, nodes::REMOVE, nodes::ask_remove, nodes::remove, "Member removed."),
    route!(Keys, "/console/keys", keys::list),
    route!(Keys, key::VIEW, key::show),
    route!(Keys, key::DOWNLOAD, key::download),
    route!(Keys, key::PUT, key::ask_new, key::put, "Value saved."),
    route!(Keys, key::DELETE, key::ask_delete, key::delete, "Key deleted."),
    route!(Tables, "/console/tables", tables::list),
    route!(Tables, tables::VIEW, tables::show),
    route!(Services, "/console/services", services::list),
    route!(Services, services::VIEW, services::show),
    route!(Services, instance::VIEW, instance::show),
    route!(Services, instance::DRAIN, instance::ask_drain, instance::drain, "Drain started."),
    route!(Services, instance::RESUME, instance::show, instance::resume, "Instance resumed."),
    route!(
        Services,
        instance::DEREGISTER,
        instance::ask_deregister,
        instance::deregister,
        "Instance deregistered."
    ),
    route!(Locks, "/console/locks", locks::list),
    route!(Locks, locks::VIEW, locks::show),
    route!(Locks, locks::BREAK, locks::ask_break, locks::break_it, "Lock released."),
    route!(Tasks, "/console/tasks", tasks::list),
    route!(Tasks, tasks::VIEW, tasks::show),
    route!(Tasks, tasks::RETRY, tasks::show, tasks::retry, "Task requeued."),
    route!(Tasks, tasks::CANCEL, tasks::ask_cancel, tasks::cancel, "Task canceled."),
    route!(Jobs, "/console/jobs", jobs::list),
    route!(Jobs, jobs::CANCEL, jobs::ask_cancel, jobs::cancel, "Job cancellation requested."),
    route!(Alerts, "/console/alerts", alerts::list),
    route!(Alerts, alerts::ADD, alerts::list, alerts::add, "Rule saved."),
    route!(Alerts, alerts::REMOVE, alerts::ask_remove, alerts::remove, "Rule removed."),
    route!(Alerts, alerts::SILENCE, alerts::ask_silence, alerts::silence, "Rule silenced."),
    route!(Alerts, alerts::UNSILENCE, alerts::list, alerts::unsilence, "Silence ended."),
];
