//! The console's page of teams and their usage.

use synod_base::readable::size;
use synod_client::Consistency;
use synod_console::widgets::{Severity, card, table, text};
use synod_console::{Page, PageError, PageRequest, Section};
use synod_net::html;
use synod_net::html::Html;
use synod_tables::{Router, TeamReport, TeamState};

use super::api::{is_visible, state_name};

pub(super) fn section(router: Router) -> Section {
    let page = async move |request: &PageRequest| show(request, &router).await;
    Section::new("Teams", "/console/teams", page).position(125).for_all_users()
}

async fn show(request: &PageRequest, router: &Router) -> Result<Page, PageError> {
    if !request.is_current {
        return Ok(Page::notice(
            "Teams",
            text("Teams cannot be shown while this node has no leader."),
        ));
    }
    let survey = router.survey_teams(Consistency::Serializable).await;
    let mut survey = survey.map_err(|error| PageError::unavailable(error.to_string()))?;
    survey.teams.retain(|team| request.has_right(&|users, who| is_visible(users, who, &team.name)));
    let headings = ["Team", "State", "Size", "Quota", "Partitions", "Size by kind"];
    let none = html!("There are no teams. Add one with <code>synod teams create</code>.");
    let mut body = card("", table(headings, survey.teams.iter().map(row), none));
    if let Some(why) = survey.file_error {
        body += card("The sizes of files may be out of date", text(why));
    }
    Ok(Page::new("Teams", body))
}

fn row(TeamReport { name, team, quota_bytes, usage, .. }: &TeamReport) -> [Html; 6] {
    let state = match team.state {
        TeamState::Active if quota_bytes.is_some_and(|quota| usage.bytes() >= quota) => {
            Severity::Bad.chip("full")
        }
        TeamState::Active => Severity::Good.chip(state_name(team.state)),
        other => Severity::Warn.chip(state_name(other)),
    };
    let kinds = usage.by_kind().into_iter().filter(|(_, bytes)| *bytes > 0);
    [
        text(name),
        state,
        text(size(usage.bytes())),
        text(quota_bytes.map_or_else(|| "none".into(), size)),
        text(format!("{} of {}", usage.partitions, team.max_partitions)),
        text(
            Vec::from_iter(kinds.map(|(kind, bytes)| format!("{kind} {}", size(bytes)))).join(", "),
        ),
    ]
}
