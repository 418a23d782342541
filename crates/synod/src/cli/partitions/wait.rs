//! Watches partitions move. The cluster moves them, whether or not anybody waits.

use std::time::{Duration, Instant};

use clap::Args;
use synod::client::Remote;
use synod::tables::{Overview, TableError, Tables};
use synod_base::readable::counted;

use super::names;
use crate::cli::failure::Failure;
use crate::cli::parse;

#[derive(Args, Debug)]
pub struct Wait {
    /// Stop waiting if no partition has moved for this long
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = parse::duration)]
    patience: Duration,
}

impl Wait {
    /// Looks until no partition is `left`, and gives that look. Progress goes to stderr.
    pub async fn until_none(
        &self,
        remote: &Remote,
        left: impl Fn(&Overview) -> usize,
    ) -> Result<Overview, Failure> {
        self.until_zero(remote, async |overview| Ok(left(overview))).await
    }

    /// Like `until_none`, for a count that needs further requests.
    pub async fn until_zero(
        &self,
        remote: &Remote,
        left: impl AsyncFn(&Overview) -> Result<usize, TableError>,
    ) -> Result<Overview, Failure> {
        let (mut least, mut progress, mut last_message) =
            (usize::MAX, Instant::now(), String::new());
        loop {
            let counted_now = async {
                let overview = remote.visible_overview().await?;
                Ok((left(&overview).await?, overview))
            };
            let state = match counted_now.await {
                Ok((left, overview)) => {
                    if left == 0 {
                        return Ok(overview);
                    }
                    if left < least {
                        (least, progress) = (left, Instant::now());
                    }
                    format!("{} remaining{}", counted(left, "partition"), obstacles(&overview))
                }
                Err(TableError::Unavailable(why)) => why,
                Err(error) => return Err(error.into()),
            };
            if progress.elapsed() >= self.patience {
                let advice = "the cluster keeps retrying in the background, see `synod doctor`";
                return Err(Failure::Failed(format!("stopped waiting: {state}; {advice}")));
            }
            if state != last_message {
                eprintln!("{state}");
                last_message = state;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

fn obstacles(overview: &Overview) -> String {
    let mut text = String::new();
    for (what, state) in [("no response from", None), ("no space left on", Some(true))] {
        let mut nodes: Vec<_> = overview.members.iter().map(|member| member.id).collect();
        nodes.retain(|node| overview.survey(*node).map(|own| own.is_full) == state);
        if !nodes.is_empty() {
            text += &format!("; {what} {}", names(overview, &nodes));
        }
    }
    if let count @ 1.. = overview.unavailable_partitions() {
        text += &format!("; {} cannot move without a majority", counted(count, "partition"));
    }
    text
}

const POLL_INTERVAL: Duration = Duration::from_millis(500);
