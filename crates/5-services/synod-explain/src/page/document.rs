//! The frame of the page, and the panel that explains each step.

use synod_consensus::Role;

use super::diagram::diagram;
use super::markup::escape;
use super::nodes::cards;
use crate::narration::{self, Narration, Words, name};
use crate::trace::{Step, Trace};

/// The trace as an HTML page with a sequence diagram to step through.
#[must_use]
pub fn to_html(trace: &Trace) -> String {
    let words = Words::of(trace.scenario.protocol);
    let narrations = narration::narrate(trace);
    let last = narrations.len();
    let mut panels = panel(words, &trace.steps[0], &start(trace));
    for (number, narration) in (1..).zip(&narrations) {
        let step = &trace.steps[number];
        let mut text = explanation(step, narration);
        if number == last {
            text.extend(narration::conclusion(trace).iter().map(|one| paragraph("result", one)));
        }
        panels += &panel(words, step, &text);
    }
    format!(
        "<!DOCTYPE html>
<html lang='en'>
<head>
<meta charset='utf-8'>
<meta name='viewport' content='width=device-width, initial-scale=1'>
<meta http-equiv='Content-Security-Policy' content=\"{POLICY}\">
<title>{title}</title>
<style>{STYLE}</style>
</head>
<body>
<header>
<h1>{title}</h1>
<nav aria-label='Steps'>
<button id='first'>First</button><button id='back'>← Back</button>
<button id='next'>Next →</button><button id='last'>Last</button>
<input id='slider' type='range' min='0' max='{last}' value='0' aria-label='Step'>
<span id='position'></span>
</nav>
<noscript>Without JavaScript, all steps are shown at once.</noscript>
</header>
<main>
<div id='diagram'>{diagram}</div>
<div id='panels' aria-live='polite'>{panels}</div>
</main>
<footer>{legend}<p>{omissions}</p></footer>
<script>{SCRIPT}</script>
</body>
</html>
",
        title = escape(&narration::title(trace)),
        diagram = diagram(trace, &narrations),
        legend = legend(trace, words),
        omissions = escape(&narration::omissions(trace)),
    )
}

fn panel(words: &Words, step: &Step, text: &str) -> String {
    format!("<section>{}<div class='explanation'>{text}</div></section>\n", cards(words, step))
}

fn start(trace: &Trace) -> String {
    let keys =
        "Step with the buttons or the keys ←, →, Home and End, or click a row of the diagram.";
    format!("<h2>Start</h2>{}<p>{keys}</p>", paragraph("", &narration::introduction(trace)))
}

fn explanation(step: &Step, narration: &Narration) -> String {
    let mut out = format!("<h2>{} {}</h2><ul>", name(step.node), escape(&narration.cause));
    out.extend(narration.actions.iter().map(|action| format!("<li>{}</li>", escape(action))));
    out += "</ul>";
    out.extend(narration.commit_reason.iter().map(|reason| paragraph("result", reason)));
    out.extend(narration.rule.map(|rule| paragraph("rule", rule)));
    out
}

fn paragraph(class: &str, text: &str) -> String {
    format!("<p class='{class}'>{}</p>", escape(text))
}

fn legend(trace: &Trace, words: &Words) -> String {
    let mut roles = vec![
        ("follower", words.role_name(Role::Follower)),
        ("pre-candidate", words.role_name(Role::PreCandidate)),
        ("candidate", words.role_name(Role::Candidate)),
        ("leader", words.role_name(Role::Leader)),
    ];
    roles.extend(trace.scenario.has_observer.then_some(("observer", words.observer)));
    let role = |(class, name)| format!("<span class='role {class}'>{name}</span> ");
    let roles: String = roles.into_iter().map(role).collect();
    let marks = "Dashed arrow: under way. Red arrow: refusal. ✕: lost. ■: a write became durable.";
    format!("<p>{roles} {marks}</p>")
}

const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'";
const STYLE: &str = include_str!("page.css");
const SCRIPT: &str = include_str!("page.js");
