//! The parts of the console, and the menu that leads to them.

use super::Html;
use crate::html;

/// A part of the console.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Section {
    Overview,
    Nodes,
    Charts,
    Placement,
    Keys,
    Tables,
    Topics,
    Files,
    Sql,
    Sites,
    Services,
    Gateway,
    Locks,
    Tasks,
    Jobs,
    Alerts,
}

impl Section {
    /// What it is called, and where it begins.
    pub fn name_and_path(self) -> (&'static str, &'static str) {
        match self {
            Section::Overview => ("Overview", "/"),
            Section::Nodes => ("Nodes", "/console/nodes"),
            Section::Charts => ("Charts", "/console/charts"),
            Section::Placement => ("Placement", "/console/placement"),
            Section::Keys => ("Keys", "/console/keys"),
            Section::Tables => ("Tables", "/console/tables"),
            Section::Topics => ("Topics", "/console/topics"),
            Section::Files => ("Files", "/console/files"),
            Section::Sql => ("SQL", "/console/sql"),
            Section::Sites => ("Sites", "/console/sites"),
            Section::Services => ("Services", "/console/services"),
            Section::Gateway => ("Gateway", "/console/gateway"),
            Section::Locks => ("Locks", "/console/locks"),
            Section::Tasks => ("Tasks", "/console/tasks"),
            Section::Jobs => ("Jobs", "/console/jobs"),
            Section::Alerts => ("Alerts", "/console/alerts"),
        }
    }

    /// The menu of a page that is in this part.
    pub fn menu(self) -> Html {
        use Section::{
            Alerts, Charts, Files, Gateway, Jobs, Keys, Locks, Nodes, Overview, Placement,
            Services, Sites, Sql, Tables, Tasks, Topics,
        };
        let all = [
            Overview, Nodes, Charts, Placement, Keys, Tables, Topics, Files, Sql, Sites, Services,
            Gateway, Locks, Tasks, Jobs, Alerts,
        ];
        let links = all.map(|section| {
            let (name, path) = section.name_and_path();
            let current = html!(" aria-current='page'").only_if(section == self);
            html!("<a href='{}'{}>{}</a>", path, current, name)
        });
        html!("<nav class='menu' aria-label='Console'>{}</nav>", Html::from_iter(links))
    }
}
