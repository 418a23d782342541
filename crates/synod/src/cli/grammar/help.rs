//! The top-level help, with the commands in groups. Clap itself has only one heading for subcommands.

use clap::Command;

use super::HELP_WIDTH;

/// Every top-level command is in exactly one group.
pub const GROUPS: [(&str, &str); 10] = [
    ("Server", "up server etcd minio"),
    ("Key-value", "put get del watch txn compact leases"),
    ("Data", "tables topics feeds files redis sql sites import move"),
    ("Coordination", "lock elect counters ids tasks work workflows"),
    ("Service", "services gateway mesh xds"),
    ("MapReduce", "run pipeline streaming hadoop jobs worker"),
    ("Access", "teams users roles auth access-keys certificates join-tokens"),
    (
        "Cluster",
        "status health doctor alerts members can-stop upgrade consensus quotas locate rebalance",
    ),
    ("Recovery", "backups snapshots restore promote recover give-up"),
    ("Other", "explain ring generate"),
];

pub fn grouped(root: Command) -> Command {
    let style = root.get_styles().get_header();
    let mut template = String::from("{about-with-newline}\n{usage-heading} {usage}\n\n");
    for (title, names) in GROUPS {
        let entries = names.split(' ').filter_map(|name| {
            Some(Command::new(name).about(root.find_subcommand(name)?.get_about()?.clone()))
        });
        let group = Command::new(title).subcommands(entries).disable_help_subcommand(true);
        let list = group.max_term_width(HELP_WIDTH).help_template("{subcommands}").render_help();
        template += &format!("{style}{title} commands:{style:#}\n{}\n", list.ansi());
    }
    template += &format!("{style}Options:{style:#}\n{{options}}{{after-help}}");
    root.help_template(template)
}
