//! [`ProgressMeter`]: the progress of an import step on stderr, as a bar on a terminal and as periodic lines
//! otherwise.

use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};

use crate::cli::output;

const BAR_INTERVAL: Duration = Duration::from_millis(100);
const LINE_INTERVAL: Duration = Duration::from_secs(5);

/// Its bar goes when it does.
pub struct ProgressMeter {
    step: &'static str,
    total: Option<u64>,
    unit: fn(u64) -> String,
    bar: ProgressBar,
    shown: Instant,
}

impl ProgressMeter {
    /// `unit` puts an amount into words.
    pub fn new(step: &'static str, total: Option<u64>, unit: fn(u64) -> String) -> ProgressMeter {
        let bar = ProgressBar::new(total.unwrap_or(0)).with_prefix(step);
        let template = total.map_or("{prefix} {wide_msg}", |_| "{prefix} [{bar:20}] {wide_msg}");
        if let Ok(style) = ProgressStyle::with_template(template) {
            bar.set_style(style.progress_chars("=> "));
        }
        ProgressMeter { step, total, unit, bar, shown: Instant::now() }
    }

    /// So much is done now.
    pub fn show(&mut self, done: u64) {
        let since = self.shown.elapsed();
        if since < BAR_INTERVAL || (since < LINE_INTERVAL && self.bar.is_hidden()) {
            return;
        }
        self.shown = Instant::now();
        let mut text = (self.unit)(done);
        if let Some(total) = self.total.filter(|total| (1..=*total).contains(&done)) {
            let fraction = done as f64 / total as f64;
            let left = self.bar.elapsed().as_secs_f64() * (1.0 / fraction - 1.0);
            let left = output::about(Duration::from_secs((left as u32).into()));
            let percent = (100.0 * fraction).floor();
            text = format!("{percent} %  {left} left  {text} of {}", (self.unit)(total));
        }
        if self.bar.is_hidden() {
            eprintln!("{}: {text}", self.step);
        }
        self.bar.set_position(done);
        self.bar.set_message(text);
    }
}
