//! What fires, and the rules: adding, silencing, removing.

use std::time::Duration;

use synod_alerts::{Alert, AlertError, Alerts, Overview, Rule, RuleStatus, State, keys};
use synod_net::html;
use synod_net::html::{Html, Section};

use super::instance;
use super::summary::{Finding, Summary};
use crate::fields::Link;
use crate::frame::Page;
use crate::refused::Refused;
use crate::visit::Visit;
use crate::widgets::{
    Tone, actions, aside, button, card, code, confirmation, cut, input, link, next_page, offer,
    select, several, since_1970, table, text, when,
};

pub(crate) const ADD: &str = "/console/alerts/add";
pub(crate) const REMOVE: &str = "/console/alerts/remove";
pub(crate) const SILENCE: &str = "/console/alerts/silence";
pub(crate) const UNSILENCE: &str = "/console/alerts/unsilence";

pub(super) async fn summary(visit: &Visit) -> Result<Summary, Refused> {
    let board = board(visit).await?;
    let firing = board.firing().map(|alert| match alert.silenced {
        true => (Tone::Warn, format!("Alert {} (silenced): {}", alert.name, alert.summary)),
        false => (Tone::Bad, format!("Alert {}: {}", alert.name, alert.summary)),
    });
    let all = firing.chain(faults(&board).map(|fault| (Tone::Warn, fault)));
    Ok(Summary {
        figure: format!("{} firing", board.firing().count()),
        detail: several(board.rules.len(), "rule"),
        findings: all
            .map(|(tone, what)| Finding { tone, what, page: Section::Alerts.into() })
            .collect(),
    })
}

/// Why somebody may not be told.
fn faults(board: &Overview) -> impl Iterator<Item = String> {
    let webhook =
        board.webhook_error.iter().map(|error| format!("Webhook delivery is failing: {error}"));
    let blind = board
        .without_metric
        .iter()
        .map(|name| format!("Rule {name} refers to a metric that no node exports"));
    webhook.chain(blind).chain(board.faults.iter().cloned())
}

pub(crate) async fn list(visit: &Visit) -> Result<Page, Refused> {
    let (board, may_change) = (board(visit).await?, visit.may_change(keys::rules()).await);
    let banner = |fault: String| html!("<p class='banner warn'>{}</p>", cut(&fault, MOST_CHARS));
    let mut body: Html = faults(&board).map(banner).collect();
    let (shown, next) = visit.fields.page_of(&board.alerts)?;
    let mut alerts = table(
        ["Alert", "State", "Summary", "Since"],
        shown.iter().map(alert_row),
        "No alerts are firing.",
    );
    alerts += next_page(Section::Alerts.into(), next);
    body += card("", alerts);
    let rows = board.rules.iter().map(|rule| rule_row(rule, may_change));
    let mut rules = table(["Name", "Rule", "Silence", ""], rows, "There are no rules.");
    rules += aside(match &board.webhook {
        Some(webhook) => {
            html!("Notifications are sent to {}; {} not sent yet.", webhook, board.unsent)
        }
        None => html!("Notifications are not sent. Set a webhook with <code>synod alerts</code>."),
    });
    body += card("Rules", rules);
    body += rule_form("", "").only_if(may_change);
    Ok(Page::new("Alerts", body))
}

fn alert_row(alert: &Alert) -> [Html; 4] {
    let mut state = match alert.state {
        State::Firing => Tone::Bad.chip("firing"),
        State::Pending => Tone::Warn.chip("pending"),
    };
    state += Tone::Plain.chip("silenced").only_if(alert.silenced);
    let what = cut(&alert.summary, MOST_CHARS);
    let what = match alert.labels.get("service").zip(alert.labels.get("instance")) {
        Some((service, id)) => link(instance::about(instance::VIEW, service, id), what),
        None => text(what),
    };
    [text(&alert.name), state, what, text(when(alert.since_ms))]
}

fn rule_row(rule: &RuleStatus, may_change: bool) -> [Html; 4] {
    let to = |path| about(path, &rule.name);
    let (silence, change) = match rule.silenced_until_ms {
        Some(end) => (html!("ends {}", when(end)), button(to(UNSILENCE), "End silence")),
        None => (Html::default(), offer(to(SILENCE), "Silence")),
    };
    let offers = actions([change, offer(to(REMOVE), "Remove")]).only_if(may_change);
    [text(&rule.name), code(&rule.rule), silence, offers]
}

fn rule_form(rule: &str, name: &str) -> Html {
    let form = html!(
        "<form method='post' action='{}'><p class='quiet'>For example <code>no leader</code>, \
         <code>instance critical for 1m</code>, <code>p99 over 50ms</code> or \
         <code>disk under 10%</code>.</p>{}{}<button class='primary'>Add rule</button></form>",
        ADD,
        input("Rule", "rule", rule),
        input("Name (optional; replaces the rule of that name)", "name", name),
    );
    card("New rule", form)
}

pub(crate) async fn add(visit: &Visit) -> Result<Link, Refused> {
    let (typed, name) = (visit.fields.given("rule")?, visit.fields.text("name").trim());
    let again = |error: AlertError| Refused::from(error).offering(rule_form(typed, name));
    let rule: Rule = typed.parse().map_err(again)?;
    let name = if name.is_empty() { rule.name() } else { name.to_owned() };
    Alerts::new(&visit.kv).add_rule(&name, &rule).await.map_err(again)?;
    Ok(Section::Alerts.into())
}

pub(crate) async fn ask_remove(visit: &Visit) -> Result<Page, Refused> {
    ask(
        visit,
        REMOVE,
        "Remove rule",
        html!("<p>Alerts that are firing for this rule will be marked as resolved.</p>"),
    )
    .await
}

pub(crate) async fn remove(visit: &Visit) -> Result<Link, Refused> {
    Alerts::new(&visit.kv).remove_rule(visit.fields.given("name")?).await?;
    Ok(Section::Alerts.into())
}

pub(crate) async fn ask_silence(visit: &Visit) -> Result<Page, Refused> {
    let times = [
        ("15", "15 minutes"),
        ("60", "1 hour"),
        ("480", "8 hours"),
        ("1440", "1 day"),
        ("10080", "1 week"),
    ];
    let choice = select("Suppress webhook notifications for", "minutes", &times, "60");
    ask(visit, SILENCE, "Silence rule", choice).await
}

pub(crate) async fn silence(visit: &Visit) -> Result<Link, Refused> {
    let Ok(minutes @ 1..=MOST_MINUTES) = visit.fields.given("minutes")?.parse::<u64>() else {
        return Err(Refused::wrong(format!("A silence must last 1 to {MOST_MINUTES} minutes.")));
    };
    let until_ms = (since_1970() + Duration::from_mins(minutes)).as_millis() as u64;
    Alerts::new(&visit.kv).silence(visit.fields.given("name")?, until_ms).await?;
    Ok(Section::Alerts.into())
}

pub(crate) async fn unsilence(visit: &Visit) -> Result<Link, Refused> {
    Alerts::new(&visit.kv).end_silence(visit.fields.given("name")?).await?;
    Ok(Section::Alerts.into())
}

async fn ask(visit: &Visit, path: &'static str, verb: &str, more: Html) -> Result<Page, Refused> {
    let name = visit.fields.given("name")?;
    let rule = board(visit).await?.rules.into_iter().find(|rule| rule.name == name);
    let rule = rule.ok_or_else(|| Refused::absent("Rule not found."))?;
    let what = html!("<p><b>{}</b>: {}</p>{}", name, code(&rule.rule), more);
    Ok(confirmation(verb, what, about(path, name), Section::Alerts.into()))
}

async fn board(visit: &Visit) -> Result<Overview, Refused> {
    Ok(visit.console.alerts.visible_to(&visit.node).await?)
}

fn about(path: &'static str, name: &str) -> Link {
    Link::to(path).with("name", name)
}

/// Thirty days.
const MOST_MINUTES: u64 = 43_200;
const MOST_CHARS: usize = 1_000;
