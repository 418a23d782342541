//! Draws a line chart as inline SVG, with a legend and a table of its values.
//!
//! Only the lines stretch with the page. Labels are HTML, so they keep their size on a phone.

use synod_base::readable::{count, size};
use synod_net::html;
use synod_net::html::Html;

use crate::history::Period;

pub(crate) struct Chart {
    /// The anchor on the page.
    pub id: &'static str,
    pub title: &'static str,
    pub unit: Unit,
    pub period: Period,
    pub now_ms: u64,
    pub lines: Vec<Line>,
}

pub(crate) struct Line {
    pub name: String,
    /// A figure for the whole period.
    pub summary: String,
    /// One per step, oldest first. `None` leaves a gap.
    pub values: Vec<Option<f64>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unit {
    Number,
    Seconds,
    Bytes,
}

impl Chart {
    pub fn render(&self) -> Html {
        let values = self.lines.iter().flat_map(|line| line.values.iter().flatten());
        let body = match values.copied().reduce(f64::max) {
            Some(peak) => html!("{}{}{}", self.plot(peak), self.legend(), self.table()),
            None => html!("<p class='empty'>Nothing was recorded in this period.</p>"),
        };
        html!("<section class='card' id='{}'><h2>{}</h2>{}</section>", self.id, self.title, body)
    }

    fn plot(&self, peak: f64) -> Html {
        let (top, steps) = (self.unit.axis_top(peak), self.period.steps());
        let label = |text: String| html!("<span>{}</span>", text);
        let levels = [top, top / 2.0, 0.0].map(|value| label(self.unit.format(value)));
        let times = match self.period {
            Period::Hour => ["1 h ago", "30 min ago", "now"],
            Period::Day => ["24 h ago", "12 h ago", "now"],
        };
        let lines = self.lines.iter().enumerate().map(|(number, line)| {
            html!("<path class='line c{}' d='{}'/>", number % COLORS, path(&line.values, top))
        });
        html!(
            "<div class='plot'><div class='levels' aria-hidden='true'>{0}</div>\
             <svg viewBox='0 0 {1} 100' preserveAspectRatio='none' role='img' \
             aria-label='{2}; the highest value is {3}'>\
             <path class='grid' d='M0 0H{1}M0 50H{1}M0 100H{1}'/>{4}{5}</svg>\
             <div class='times' aria-hidden='true'>{6}</div></div>",
            Html::from_iter(levels),
            steps,
            self.title,
            self.unit.format(peak),
            Html::from_iter(lines),
            Html::from_iter(self.recorded_steps().map(|step| self.tooltip(step))),
            Html::from_iter(times.map(|time| label(time.into()))),
        )
    }

    fn tooltip(&self, step: usize) -> Html {
        let values =
            self.lines.iter().map(|line| html!("\n{}: {}", line.name, self.value(line, step)));
        let title = html!("<title>{} UTC{}</title>", self.time(step), Html::from_iter(values));
        html!("<rect x='{}' width='1' height='100'>{}</rect>", step, title)
    }

    fn legend(&self) -> Html {
        let entries = self.lines.iter().enumerate().map(|(number, line)| {
            let sample = html!("<path class='line c{}' d='M1 6H21'/>", number % COLORS);
            html!(
                "<li><svg aria-hidden='true'>{}</svg><b>{}</b> {}</li>",
                sample,
                line.name,
                line.summary
            )
        });
        html!("<ul class='legend'>{}</ul>", Html::from_iter(entries))
    }

    /// For keyboards, touch screens and screen readers, which have no tooltips.
    fn table(&self) -> Html {
        let names = self.lines.iter().map(|line| html!("<th scope='col'>{}</th>", line.name));
        let rows = self.recorded_steps().rev().map(|step| {
            let cells = self.lines.iter().map(|line| {
                html!("<td data-label='{}'>{}</td>", line.name, self.value(line, step))
            });
            html!("<tr><td>{}</td>{}</tr>", self.time(step), Html::from_iter(cells))
        });
        html!(
            "<details class='values'><summary>Values</summary>\
             <div tabindex='0' role='region' aria-label='{}'><table><thead><tr>\
             <th scope='col'>From (UTC)</th>{}</tr></thead><tbody>{}</tbody></table></div></details>",
            self.title,
            Html::from_iter(names),
            Html::from_iter(rows),
        )
    }

    fn recorded_steps(&self) -> impl DoubleEndedIterator<Item = usize> {
        (0..self.period.steps())
            .filter(|step| self.lines.iter().any(|line| line.values[*step].is_some()))
    }

    fn value(&self, line: &Line, step: usize) -> String {
        line.values[step].map_or("–".into(), |value| self.unit.format(value))
    }

    fn time(&self, step: usize) -> String {
        let age_ms = (self.period.steps() - 1 - step) as u64 * self.period.step_ms();
        let seconds = self.period.start_ms(self.now_ms).saturating_sub(age_ms) / 1000;
        format!("{:02}:{:02}:{:02}", seconds / 3600 % 24, seconds / 60 % 60, seconds % 60)
    }
}

impl Unit {
    pub fn format(self, value: f64) -> String {
        match self {
            _ if value == 0.0 => "0".into(),
            Unit::Number => three_digits(value),
            Unit::Seconds if value < 1.0 => format!("{} ms", three_digits(value * 1000.0)),
            Unit::Seconds => format!("{} s", three_digits(value)),
            Unit::Bytes => size(value as u64),
        }
    }

    /// A round value, no less than `peak`, whose half is round too.
    fn axis_top(self, peak: f64) -> f64 {
        if peak == 0.0 {
            return 2.0;
        }
        if self == Unit::Bytes {
            return peak.log2().ceil().exp2();
        }
        let magnitude = 10_f64.powf(peak.log10().floor());
        (peak / magnitude / 2.0).ceil() * 2.0 * magnitude
    }
}

/// Rounds a positive value to three significant digits, but keeps all digits before the point.
fn three_digits(value: f64) -> String {
    if value >= 100.0 {
        return count(value.round() as u64);
    }
    let decimals = ((2.0 - value.log10().floor()) as usize).max(1);
    format!("{value:.decimals$}").trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Each run of values starts with a dot, so that a single value is visible.
fn path(values: &[Option<f64>], top: f64) -> String {
    let point = |(step, value): (usize, &Option<f64>)| {
        let y = 100.0 - 100.0 * (*value)? / top;
        let continues = step > 0 && values[step - 1].is_some();
        Some(if continues { format!("L{step}.5 {y:.1}") } else { format!("M{step} {y:.1}h.5") })
    };
    values.iter().enumerate().filter_map(point).collect()
}

/// The classes `c0` and following in `style.css`.
const COLORS: usize = 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_value_is_a_gap_and_not_a_zero() {
        let values = [Some(0.0), Some(4.0), None, Some(1.0)];
        assert_eq!(path(&values, 4.0), "M0 100.0h.5L1.5 0.0M3 75.0h.5");
    }

    #[test]
    fn the_axis_ends_at_a_round_value_above_the_peak() {
        let top = |unit: Unit, peak| unit.format(unit.axis_top(peak));
        let numbers = [0.0, 0.001_7, 1.0, 9.9, 38_500.0].map(|peak| top(Unit::Number, peak));
        assert_eq!(numbers, ["2", "0.002", "2", "10", "40,000"]);
        assert_eq!([top(Unit::Seconds, 0.031), top(Unit::Bytes, 3e6)], ["40 ms", "4.0 MiB"]);
    }
}
