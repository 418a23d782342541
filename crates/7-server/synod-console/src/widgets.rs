//! The building blocks of pages. All are plain HTML elements that work with a keyboard.

use std::fmt::Display;
use std::time::Duration;

pub use synod_base::readable::cut;
use synod_base::readable::{about, count};
use synod_net::html;
use synod_net::html::{Html, ToHtml};

use super::fields::Link;
use super::layout::Page;

/// Of a list on one page.
pub const ROWS: usize = 50;

/// How something is; the worst comes last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum Severity {
    Plain,
    Good,
    Warn,
    Bad,
}

impl Severity {
    pub(super) fn class(self) -> &'static str {
        match self {
            Severity::Plain => "plain",
            Severity::Good => "good",
            Severity::Warn => "warn",
            Severity::Bad => "bad",
        }
    }

    /// A label in the color of this severity.
    pub fn chip(self, word: impl Display) -> Html {
        html!("<span class='chip {}'>{}</span> ", self.class(), word)
    }
}

/// Escaped text.
pub fn text(text: impl Display) -> Html {
    html!("{}", text)
}

/// Escaped text in a fixed-width font.
pub fn code(text: impl Display) -> Html {
    html!("<code>{}</code>", text)
}

/// A smaller line below something.
pub fn aside(text: impl ToHtml) -> Html {
    html!("<div class='quiet small'>{}</div>", text)
}

/// A link to a page of the console.
pub fn link(to: Link, label: impl ToHtml) -> Html {
    html!("<a href='{}'>{}</a>", to, label)
}

/// Leads to a page that asks before it acts.
pub fn offer(to: Link, label: &str) -> Html {
    html!("<a class='button' href='{}'>{}</a>", to, label)
}

/// A button that posts to an action without asking for confirmation.
pub fn button(action: Link, label: &str) -> Html {
    html!("<form method='post' action='{}'><button>{}</button></form>", action, label)
}

/// Buttons side by side.
pub fn actions(all: impl IntoIterator<Item = Html>) -> Html {
    let all = Html::from_iter(all);
    html!("<div class='actions'>{}</div>", all).only_if(!all.is_empty())
}

/// A box, with a heading unless `title` is empty.
pub fn card(title: &str, body: Html) -> Html {
    let title = html!("<h2>{}</h2>", title).only_if(!title.is_empty());
    html!("<section class='card'>{}{}</section>", title, body)
}

/// A table. On a narrow screen each row is a block, and its cells carry their headings.
pub fn table<const N: usize>(
    headings: [&str; N],
    rows: impl IntoIterator<Item = [Html; N]>,
    if_empty: impl ToHtml,
) -> Html {
    table_of(&headings, rows.into_iter().map(Vec::from).collect(), html!("{}", if_empty))
}

/// A [`table`] whose columns depend on the data.
pub(crate) fn table_of(headings: &[&str], rows: Vec<Vec<Html>>, if_empty: Html) -> Html {
    let cell = |(heading, cell): (&&str, Html)| {
        let cell = html!("<div>{}</div>", cell).only_if(!cell.is_empty());
        html!("<td data-label='{}'>{}</td>", heading, cell)
    };
    let row = |row| html!("<tr>{}</tr>", headings.iter().zip(row).map(cell).collect::<Html>());
    let rows: Html = rows.into_iter().map(row).collect();
    if rows.is_empty() {
        return html!("<p class='empty'>{}</p>", if_empty);
    }
    let head: Html = headings.iter().map(|name| html!("<th scope='col'>{}</th>", name)).collect();
    html!("<table><thead><tr>{}</tr></thead><tbody>{}</tbody></table>", head, rows)
}

/// A list of names and values. Empty values are left out.
pub fn facts<'a>(all: impl IntoIterator<Item = (&'a str, Html)>) -> Html {
    let all = all.into_iter().filter(|(_, value)| !value.is_empty());
    let all: Html = all.map(|(name, value)| html!("<dt>{}</dt><dd>{}</dd>", name, value)).collect();
    html!("<dl class='facts'>{}</dl>", all)
}

/// A text field of a form.
pub fn input(label: &str, name: &'static str, value: &str) -> Html {
    html!(
        "<label>{}<input name='{}' value='{}' autocapitalize='off' spellcheck='false'></label>",
        label,
        name,
        value
    )
}

/// A field that a form passes on unseen.
pub fn hidden(name: &'static str, value: &str) -> Html {
    html!("<input type='hidden' name='{}' value='{}'>", name, value)
}

/// A choice among values, each with its label.
pub fn select(label: &str, name: &'static str, all: &[(&str, &str)], chosen: &str) -> Html {
    let options = all.iter().map(|(value, label)| {
        let selected = html!(" selected").only_if(*value == chosen);
        html!("<option value='{}'{}>{}</option>", value, selected, label)
    });
    html!("<label>{}<select name='{}'>{}</select></label>", label, name, options.collect::<Html>())
}

/// Narrows a list.
pub fn search(page: Link, inputs: Html) -> Html {
    html!("<form class='search' action='{}'>{}<button>Show</button></form>", page, inputs)
}

/// Leads on, if a list goes on.
pub fn next_page(list: Link, from: Option<impl Display>) -> Html {
    actions(from.map(|from| offer(list.with("from", from), "Next page")))
}

/// Says what an action will do, and asks.
pub(super) fn confirmation(verb: &str, what: Html, action: Link, back: Link) -> Page {
    let buttons = actions([html!("<button class='danger'>{}</button>", verb), offer(back, "Back")]);
    let form = html!(
        "<form class='card ask' method='post' action='{}'>{}{}</form>",
        action,
        what,
        buttons
    );
    Page::new(format!("{verb}?"), form)
}

/// A moment in milliseconds since 1970, as seen from now.
pub fn when(moment_ms: u64) -> String {
    let now = synod_client::system_time();
    let moment = Duration::from_millis(moment_ms);
    let apart = match now.abs_diff(moment).as_secs() / 86_400 {
        days @ 2.. => format!("{} days", count(days)),
        _ => about(now.abs_diff(moment)),
    };
    if moment > now { format!("in {apart}") } else { format!("{apart} ago") }
}
