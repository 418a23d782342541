//! All pages and actions. A GET of an action's path shows a confirmation or its subject; a POST performs
//! it.

use futures_util::future::LocalBoxFuture;
use synod_net::html::Section;

use super::error::PageError;
use super::fields::Link;
use super::layout::Page;
use super::pages::{
    alerts, charts, files, gateway, instance, jobs, key, keys, locks, nodes, overview, placement,
    services, sites, sql, tables, tasks, topics,
};
use super::request::PageRequest;

/// A page, and the action that a POST to its path performs.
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

type Handler<T> = fn(&PageRequest) -> LocalBoxFuture<'_, Result<T, PageError>>;

/// Boxes the functions, so that they fit one table.
macro_rules! route {
    ($section:ident, $path:expr, $show:path) => {
        Route {
            section: Section::$section,
            path: $path,
            show: |request| Box::pin($show(request)),
            action: None,
        }
    };
    ($section:ident, $path:expr, $show:path, $run:path, $done:literal) => {
        Route {
            action: Some(Action { run: |request| Box::pin($run(request)), done: $done }),
            ..route!($section, $path, $show)
        }
    };
}

pub(super) const ROUTES: &[Route] = &[
    route!(Overview, "/", overview::show),
    route!(Nodes, "/console/nodes", nodes::list),
    route!(Nodes, nodes::LEAD, nodes::confirm_lead, nodes::lead, "Leadership transferred."),
    route!(
        Nodes,
        nodes::PROMOTE,
        nodes::confirm_promote,
        nodes::promote,
        "Member promoted to voter."
    ),
    route!(Nodes, nodes::REMOVE, nodes::confirm_remove, nodes::remove, "Member removed."),
    route!(Charts, "/console/charts", charts::show),
    route!(Placement, "/console/placement", placement::show),
    route!(Keys, "/console/keys", keys::list),
    route!(Keys, key::VIEW, key::show),
    route!(Keys, key::DOWNLOAD, key::download),
    route!(Keys, key::PUT, key::new_form, key::put, "Value saved."),
    route!(Keys, key::DELETE, key::confirm_delete, key::delete, "Key deleted."),
    route!(Tables, "/console/tables", tables::list),
    route!(Tables, tables::VIEW, tables::show),
    route!(Topics, "/console/topics", topics::list),
    route!(Topics, topics::VIEW, topics::show),
    route!(Topics, topics::GROUPS, topics::list_groups),
    route!(Topics, topics::GROUP, topics::show_group),
    route!(Files, "/console/files", files::list),
    route!(Sql, "/console/sql", sql::show),
    route!(Sites, "/console/sites", sites::show),
    route!(Services, "/console/services", services::list),
    route!(Services, services::VIEW, services::show),
    route!(Services, instance::VIEW, instance::show),
    route!(Services, instance::DRAIN, instance::confirm_drain, instance::drain, "Drain started."),
    route!(Services, instance::RESUME, instance::show, instance::resume, "Instance resumed."),
    route!(
        Services,
        instance::DEREGISTER,
        instance::confirm_deregister,
        instance::deregister,
        "Instance deregistered."
    ),
    route!(Gateway, "/console/gateway", gateway::show),
    route!(Locks, "/console/locks", locks::list),
    route!(Locks, locks::VIEW, locks::show),
    route!(Locks, locks::BREAK, locks::confirm_break, locks::break_lock, "Lock released."),
    route!(Tasks, "/console/tasks", tasks::list),
    route!(Tasks, tasks::VIEW, tasks::show),
    route!(Tasks, tasks::RETRY, tasks::show, tasks::retry, "Task requeued."),
    route!(Tasks, tasks::CANCEL, tasks::confirm_cancel, tasks::cancel, "Task canceled."),
    route!(Jobs, "/console/jobs", jobs::list),
    route!(Jobs, jobs::CANCEL, jobs::confirm_cancel, jobs::cancel, "Job cancellation requested."),
    route!(Alerts, "/console/alerts", alerts::list),
    route!(Alerts, alerts::ADD, alerts::list, alerts::add, "Rule saved."),
    route!(Alerts, alerts::REMOVE, alerts::confirm_remove, alerts::remove, "Rule removed."),
    route!(Alerts, alerts::SILENCE, alerts::confirm_silence, alerts::silence, "Rule silenced."),
    route!(Alerts, alerts::UNSILENCE, alerts::list, alerts::unsilence, "Silence ended."),
];
