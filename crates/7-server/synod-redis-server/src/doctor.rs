//! Finds a move that keeps the Redis keys read-only.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use synod_base::readable::duration;
use synod_console::{Check, CheckFinding};
use synod_protocol::Context;
use synod_protocol::objects::ObjectError;
use synod_redis::{InspectError, Inspector};
use synod_resp::moving::MoveStatus;

pub(crate) fn register(context: &Context, inspector: Arc<Inspector>) {
    let mut check = Check::new("moves of Redis keys", "synod/redis/");
    check.key_prefix = Some("synod/tables/redis".into());
    check.is_cluster_wide = true;
    check.register(context, move || async move {
        match inspector.move_status().await {
            Ok(status) => Ok(Vec::from_iter(finding(&status))),
            Err(InspectError::NoTable) => Ok(Vec::new()),
            Err(InspectError::Failed(why)) => {
                Err(ObjectError::new(StatusCode::SERVICE_UNAVAILABLE, why))
            }
        }
    });
}

fn finding(status: &MoveStatus) -> Option<CheckFinding> {
    let (source, idle) = (&status.source, Duration::from_millis(status.idle_ms));
    let (is_problem, what, advice) = if status.is_frozen {
        let what = "Redis keys are read-only, because they were moved back to another server.";
        (false, what.into(), "`synod move abandon` allows writes again.")
    } else if !status.phase.follows() {
        return None;
    } else if idle > MAX_IDLE {
        let idle = duration(idle);
        let what = format!("Redis keys are a read-only copy of {source}, last updated {idle} ago.");
        (true, what, "Run `synod move follow` again, or delete the copy with `synod move abandon`.")
    } else {
        let what = format!("Redis keys are read-only while this cluster follows {source}.");
        (false, what, "`synod move finish` enables writes and expiry.")
    };
    Some(CheckFinding { is_problem, what, advice: advice.into() })
}

/// A running follower sends a batch more often, even if its source gets no writes.
const MAX_IDLE: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use synod_resp::moving::MovePhase;

    use super::*;

    #[test]
    fn only_a_move_without_a_follower_is_a_problem() {
        let is_problem = |phase, idle_ms, is_frozen| {
            let status = MoveStatus { phase, idle_ms, is_frozen, ..MoveStatus::default() };
            finding(&status).map(|finding| finding.is_problem)
        };
        assert_eq!(is_problem(MovePhase::Following, 1000, false), Some(false));
        assert_eq!(is_problem(MovePhase::Copying, 61_000, false), Some(true));
        assert_eq!(is_problem(MovePhase::Finished, 0, false), None);
        assert_eq!(is_problem(MovePhase::Finished, 0, true), Some(false));
    }
}
