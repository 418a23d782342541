//! The console's own pages and actions. Features register theirs when they start.

use super::Section;
use super::pages::{
    alerts, charts, instance, jobs, key, keys, locks, nodes, overview, placement, rows, run,
    services, tables, tasks, users, workflows,
};

pub(super) fn sections() -> Vec<Section> {
    vec![
        Section::new("Overview", "/", overview::show).position(10),
        Section::new("Nodes", nodes::PATH, nodes::list)
            .position(20)
            .page(nodes::LEAD, nodes::confirm_lead)
            .action(nodes::lead, "Leadership transferred.")
            .page(nodes::PROMOTE, nodes::confirm_promote)
            .action(nodes::promote, "Member promoted to voter.")
            .page(nodes::REMOVE, nodes::confirm_remove)
            .action(nodes::remove, "Member removed."),
        Section::new("Charts", charts::PATH, charts::show).position(30),
        Section::new("Placement", placement::PATH, placement::show).position(40),
        Section::new("Keys", keys::PATH, keys::list)
            .position(50)
            .page(key::VIEW, key::show)
            .page(key::DOWNLOAD, key::download)
            .page(key::PUT, key::new_form)
            .action(key::put, "Value saved.")
            .page(key::DELETE, key::confirm_delete)
            .action(key::delete, "Key deleted."),
        Section::new("Tables", tables::PATH, tables::list)
            .position(60)
            .page(tables::VIEW, tables::show)
            .page(rows::PATH, rows::list)
            .page(rows::VIEW, rows::show)
            .page(rows::DOWNLOAD, rows::download),
        Section::new("Services", services::PATH, services::list)
            .position(110)
            .page(services::VIEW, services::show)
            .page(instance::VIEW, instance::show)
            .page(instance::DRAIN, instance::confirm_drain)
            .action(instance::drain, "Drain started.")
            .page(instance::RESUME, instance::show)
            .action(instance::resume, "Instance resumed.")
            .page(instance::DEREGISTER, instance::confirm_deregister)
            .action(instance::deregister, "Instance deregistered."),
        Section::new("Locks", locks::PATH, locks::list)
            .position(130)
            .summary(locks::summary)
            .page(locks::VIEW, locks::show)
            .page(locks::BREAK, locks::confirm_break)
            .action(locks::break_lock, "Lock released."),
        Section::new("Tasks", tasks::PATH, tasks::list)
            .position(140)
            .page(tasks::VIEW, tasks::show)
            .page(tasks::RETRY, tasks::show)
            .action(tasks::retry, "Task requeued.")
            .page(tasks::CANCEL, tasks::confirm_cancel)
            .action(tasks::cancel, "Task canceled."),
        Section::new("Workflows", workflows::PATH, workflows::list)
            .position(145)
            .page(workflows::RUNS, workflows::runs)
            .page(run::VIEW, run::show)
            .page(workflows::SIGNAL, run::show)
            .action(workflows::signal, "Signal sent.")
            .page(workflows::RETRY, run::show)
            .action(workflows::retry, "The run continues.")
            .page(workflows::CANCEL, workflows::confirm_cancel)
            .action(workflows::cancel, "Cancellation requested."),
        Section::new("Jobs", jobs::PATH, jobs::list)
            .position(150)
            .page(jobs::CANCEL, jobs::confirm_cancel)
            .action(jobs::cancel, "Job cancellation requested."),
        Section::new("Users", users::PATH, users::list)
            .position(155)
            .summary(users::summary)
            .page(users::ROLES, users::list_roles)
            .page(users::ROLE, users::show_role),
        Section::new("Alerts", alerts::PATH, alerts::list)
            .position(160)
            .page(alerts::ADD, alerts::list)
            .action(alerts::add, "Rule saved.")
            .page(alerts::REMOVE, alerts::confirm_remove)
            .action(alerts::remove, "Rule removed.")
            .page(alerts::SILENCE, alerts::confirm_silence)
            .action(alerts::silence, "Rule silenced.")
            .page(alerts::UNSILENCE, alerts::list)
            .action(alerts::unsilence, "Silence ended."),
    ]
}
