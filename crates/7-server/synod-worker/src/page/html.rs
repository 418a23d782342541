//! Renders the pages as HTML that works without JavaScript. `script/` adds live updates.

use std::fmt::Write;
use std::time::Duration;

use bytes::Bytes;
use synod_base::readable::{about, counted, duration, size};
use synod_jobs::cluster::status::JobRow;
use synod_net::html::{Html, escape};

use super::status_view::{List, One};

/// What makes the pages live.
pub(super) const SCRIPT: &str = concat!(
    include_str!("script/elements.js"),
    include_str!("script/list.js"),
    include_str!("script/job.js"),
    include_str!("script/timeline.js"),
    include_str!("script/skew.js"),
    include_str!("script/tables.js"),
    include_str!("script/asking.js"),
);

/// Maximum rows in each table of attempts or tasks that is rendered without the script.
const ROWS: usize = 10;

/// The list of jobs.
pub(super) fn list(list: &List<'_>, menu: &Html) -> Bytes {
    let mut page = Page::begin("Jobs", list.node, None, menu);
    let (workers, slots) =
        (counted(list.workers.len(), "worker"), counted(list.slots as usize, "slot"));
    page.element("h1", "Jobs");
    if list.jobs.is_empty() {
        page.element("p", "There are no jobs. Start one with:");
        page.element("p", "synod run wordcount FILES --output DIR --endpoints HOST:PORT");
    } else {
        page.element("p", &format!("{workers} registered, {slots}"));
        page.raw("<div class=\"scroll\"><table><thead><tr>");
        for heading in ["Job", "State", "Progress", "Maps", "Reduces", "Input", "Time", "Submitted"]
        {
            page.element("th", heading);
        }
        page.raw("</tr></thead><tbody>");
        for job in &list.jobs {
            page.list_row(job, list.now_ms);
        }
        page.raw("</tbody></table></div>");
    }
    if list.jobs_left_out > 0 {
        page.element("p", &format!("and {} older jobs", list.jobs_left_out));
    }
    page.end()
}

/// Renders the detail page of a job.
pub(super) fn job(one: &One<'_>, menu: &Html) -> Bytes {
    let row = &one.job.row;
    let mut page = Page::begin(&row.name, one.node, Some(&row.id.to_string()), menu);
    page.raw("<p><a href=\"/jobs\">All jobs</a></p>");
    page.element("h1", &row.name);
    page.raw("<p>");
    page.chip(row);
    page.text(&format!(" {}", row.id));
    page.raw("</p>");
    if let Some(message) = &row.message {
        page.raw("<p class=\"message\">");
        page.text(message);
        page.raw("</p>");
    }
    for warning in &one.job.warnings {
        page.raw("<p class=\"message warning\">");
        page.text(warning);
        page.raw("</p>");
    }
    let progress = &row.progress;
    page.raw("<dl class=\"facts\">");
    for (name, value) in [
        ("Output", row.output.clone()),
        ("Priority", row.priority.to_owned()),
        ("Maps", format!("{} of {}", progress.maps_done, progress.maps_total)),
        ("Reduces", format!("{} of {}", progress.reduces_done, progress.reduces_total)),
        ("Input", size(progress.bytes_total)),
        ("Written", size(progress.bytes_written)),
        ("Time", row.millis(one.now_ms).map_or_else(|| "not started".to_owned(), time_of)),
        ("Failed attempts", progress.attempts_failed.to_string()),
    ] {
        page.element("dt", name);
        page.element("dd", &value);
    }
    if let Some(given_up) = given_up(row) {
        page.element("dt", "Given up");
        page.element("dd", &given_up);
    }
    page.raw("</dl>");
    page.table(
        "Running attempts",
        &["Task", "Attempt", "Node", "Status"],
        one.job.running.iter().take(ROWS).map(|row| {
            let (task, attempt) = (row.task.to_string(), row.attempt.to_string());
            vec![task, attempt, row.node.clone(), row.status.clone()]
        }),
    );
    let report = &one.job.report;
    page.table(
        "Tasks given up",
        &["Task", "Error"],
        report.given_up.iter().take(ROWS).map(|one| vec![one.task.to_string(), one.error.clone()]),
    );
    page.table(
        "Slowest tasks",
        &["Task", "Attempt", "Node", "Time"],
        report.slowest(ROWS).iter().map(|task| {
            let node = report.nodes.get(task.node as usize).cloned().unwrap_or_default();
            vec![
                task.task.to_string(),
                task.attempt.to_string(),
                node,
                duration(Duration::from_millis(task.millis())),
            ]
        }),
    );
    page.table(
        "Failed attempts",
        &["Task", "Attempt", "Node", "Error"],
        report.failures.iter().take(ROWS).map(|row| {
            let failure = &row.failure;
            vec![
                row.task.to_string(),
                failure.attempt.to_string(),
                failure.node.clone(),
                failure.message.clone(),
            ]
        }),
    );
    page.end()
}

/// Describes the tasks that a job has given up, if any.
fn given_up(job: &JobRow) -> Option<String> {
    let (maps, reduces) = (job.progress.maps_given_up, job.progress.reduces_given_up);
    (maps + reduces > 0).then(|| {
        format!("{}, {}", counted(maps as usize, "map"), counted(reduces as usize, "reduce"))
    })
}

/// A page that is being written.
struct Page {
    html: String,
}

impl Page {
    fn begin(title: &str, node: &str, job: Option<&str>, menu: &Html) -> Page {
        let mut page = Page { html: String::with_capacity(4 << 10) };
        page.raw("<!DOCTYPE html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">");
        page.raw("<meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">");
        page.raw("<meta name=\"color-scheme\" content=\"light dark\"><title>");
        page.text(title);
        page.raw(" · Synod</title><link rel=\"icon\" href=\"data:,\">");
        page.raw("<link rel=\"stylesheet\" href=\"/jobs/style.css\">");
        page.raw("<script src=\"/jobs/app.js\" defer></script></head><body");
        if let Some(job) = job {
            page.raw(" data-job=\"");
            page.text(job);
            page.raw("\"");
        }
        page.raw(
            "><header class=\"top\"><a class=\"brand\" href=\"/jobs\">Synod</a> <span id=\"node\">",
        );
        page.text(node);
        page.raw("</span> <span id=\"link\" role=\"status\"></span></header>");
        page.html.push_str(menu.as_str());
        page.raw("<main id=\"main\">");
        page
    }

    fn end(mut self) -> Bytes {
        self.raw("</main></body></html>\n");
        self.html.into()
    }

    /// Appends trusted markup.
    fn raw(&mut self, markup: &'static str) {
        self.html.push_str(markup);
    }

    /// Appends untrusted text, escaped.
    fn text(&mut self, text: &str) {
        escape(text, &mut self.html);
    }

    fn element(&mut self, name: &'static str, text: &str) {
        self.html.push('<');
        self.html.push_str(name);
        self.html.push('>');
        self.text(text);
        self.html.push_str("</");
        self.html.push_str(name);
        self.html.push('>');
    }

    fn chip(&mut self, job: &JobRow) {
        self.raw("<span class=\"chip chip-");
        self.raw(job.state);
        self.raw("\">");
        self.text(if job.cancelling { "cancelling" } else { job.state });
        self.raw("</span>");
    }

    fn list_row(&mut self, job: &JobRow, now_ms: u64) {
        self.raw("<tr><td><a href=\"/jobs/");
        self.text(&job.id.to_string());
        self.raw("\">");
        self.text(&job.name);
        self.raw("</a><div class=\"quiet\">");
        self.text(&job.id.to_string());
        self.raw("</div></td><td>");
        self.chip(job);
        if let Some(given_up) = given_up(job) {
            self.element("div", &format!("without {given_up}"));
        }
        self.raw("</td><td>");
        let progress = &job.progress;
        if job.ended_ms == 0 {
            // Numbers of ours need no escape.
            let (read, total) = (progress.bytes_read, progress.bytes_total.max(1));
            let bar = write!(self.html, "<progress max=\"{total}\" value=\"{read}\"></progress> ");
            bar.expect("writing to a string does not fail");
            self.text(progress.phase);
        }
        self.raw("</td>");
        for cell in [
            format!("{}/{}", progress.maps_done, progress.maps_total),
            format!("{}/{}", progress.reduces_done, progress.reduces_total),
            size(progress.bytes_total),
            job.millis(now_ms).map(time_of).unwrap_or_default(),
            ago(job.submitted_ms, now_ms),
        ] {
            self.element("td", &cell);
        }
        self.raw("</tr>");
    }

    fn table(
        &mut self,
        title: &'static str,
        headings: &[&'static str],
        rows: impl ExactSizeIterator<Item = Vec<String>>,
    ) {
        if rows.len() == 0 {
            return;
        }
        self.element("h2", title);
        self.raw("<div class=\"scroll\"><table><thead><tr>");
        headings.iter().for_each(|heading| self.element("th", heading));
        self.raw("</tr></thead><tbody>");
        for row in rows {
            self.raw("<tr>");
            row.iter().for_each(|cell| self.element("td", cell));
            self.raw("</tr>");
        }
        self.raw("</tbody></table></div>");
    }
}

fn time_of(millis: u64) -> String {
    duration(Duration::from_millis(millis))
}

fn ago(moment_ms: u64, now_ms: u64) -> String {
    match moment_ms {
        0 => String::new(),
        _ => format!("{} ago", about(Duration::from_millis(now_ms.saturating_sub(moment_ms)))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_of_a_job_never_becomes_markup() {
        let evil = "<script>alert('1')</script>&\"\u{1b}[2J";
        let mut page = Page::begin(evil, evil, Some(evil), &Html::default());
        page.element("td", evil);
        let html = String::from_utf8(page.end().to_vec()).unwrap();
        assert!(!html.contains("<script>") && !html.contains("alert('1')"), "{html}");
        assert!(!html.contains("&\"") && !html.contains('\u{1b}'), "{html}");
        let escaped = "&lt;script&gt;alert(&#39;1&#39;)&lt;/script&gt;&amp;&quot;";
        assert_eq!(html.matches(escaped).count(), 4, "{html}");
    }
}
