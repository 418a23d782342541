//! Progress in bytes on stderr: a bar on a terminal, and a line every few seconds elsewhere.

use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};

use crate::cli::output::size;

/// It disappears when it is dropped.
pub struct Bar {
    action: &'static str,
    bar: ProgressBar,
    last_line_at: Instant,
}

impl Bar {
    pub fn new(action: &'static str) -> Bar {
        let bar = ProgressBar::no_length().with_message(action);
        let template = "{msg} {wide_bar} {bytes} of {total_bytes}, {bytes_per_sec}, {eta} left";
        bar.set_style(ProgressStyle::with_template(template).expect("the template is valid"));
        Bar { action, bar, last_line_at: Instant::now() }
    }

    pub fn show(&mut self, done_bytes: u64, all_bytes: u64) {
        if !self.bar.is_hidden() {
            self.bar.update(|state| state.set_len(all_bytes));
            self.bar.set_position(done_bytes);
        } else if self.last_line_at.elapsed() >= LINE_INTERVAL {
            self.last_line_at = Instant::now();
            eprintln!("{}: {} of {}", self.action, size(done_bytes), size(all_bytes));
        }
    }
}

impl Drop for Bar {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

const LINE_INTERVAL: Duration = Duration::from_secs(5);
