//! Tells `synod doctor` which files are listed although their data is gone, as after a recovery.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::http::StatusCode;
use synod_base::readable::counted;
use synod_console::{Check, CheckFinding};
use synod_file_service::FileService;
use synod_files::{FileError, PERMISSION_PREFIX};
use synod_protocol::Context;
use synod_protocol::objects::ObjectError;
use tokio::time::{Instant, timeout_at};

pub(crate) fn register(context: &Context, service: FileService) {
    let mut check = Check::new("the data of files", PERMISSION_PREFIX);
    (check.is_cluster_wide, check.key_prefix) = (true, Some("synod/tables/files:".into()));
    check.register(context, move || async move {
        let findings = collect(&service).await;
        findings
            .map_err(|error| ObjectError::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string()))
    });
}

async fn collect(service: &FileService) -> Result<Vec<CheckFinding>, FileError> {
    let (deadline, mut next) = (Instant::now() + TIME_LIMIT, Some(String::new()));
    let (mut checked_count, mut lost_count) = (0, 0);
    let (mut paths, mut partitions) = (Vec::new(), BTreeSet::new());
    while let Some(after) = next.clone()
        && let Ok(page) = timeout_at(deadline, service.check_files(after)).await
    {
        let page = page?;
        checked_count += page.count;
        lost_count += page.lost.len();
        for (path, lacking) in page.lost {
            paths.extend((paths.len() < MAX_PATHS).then(|| format!("{path:?}")));
            partitions.extend(lacking);
        }
        next = page.next;
    }
    let more = if lost_count > paths.len() { " and more" } else { "" };
    let partitions = Vec::from_iter(partitions.iter().map(|index| format!("files:chunks/{index}")));
    let lost = (lost_count > 0).then(|| CheckFinding {
        is_problem: true,
        what: format!(
            "The data of {} is gone, so reads fail: {}{more}.",
            counted(lost_count, "listed file"),
            paths.join(", ")
        ),
        advice: format!(
            "Upload them again, or restore them from a backup. `synod give-up PARTITION` lists \
             them, and with --yes removes them. Run it for {}.",
            partitions.join(", ")
        ),
    });
    let unchecked = next.map(|_| CheckFinding {
        is_problem: false,
        what: format!(
            "There was time to check the data of only {}.",
            counted(checked_count, "file")
        ),
        advice:
            "After a recovery or the restore of a partial backup, `synod give-up files:chunks/N` \
                 lists all files that lack data in partition N."
                .into(),
    });
    Ok(lost.into_iter().chain(unchecked).collect())
}

/// `synod doctor` waits for 3 s by default.
const TIME_LIMIT: Duration = Duration::from_secs(2);
const MAX_PATHS: usize = 10;
