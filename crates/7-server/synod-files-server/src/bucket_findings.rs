//! Tells `synod doctor` and the console what is public, and which buckets' time is not the cluster's.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use synod_base::readable::about;
use synod_console::{Check, CheckFinding};
use synod_file_service::BucketReport;
use synod_files::{FileError, PERMISSION_PREFIX};
use synod_protocol::Context;
use synod_protocol::objects::ObjectError;
use synod_s3::{DAY_MS, Policy, S3Error};

use crate::server::FilesServer;

pub(crate) fn register(context: &Context, server: Arc<FilesServer>) {
    let mut check = Check::new("public buckets and expiry rules", PERMISSION_PREFIX);
    (check.is_cluster_wide, check.key_prefix) = (true, Some("synod/tables/files:".into()));
    check.register(context, move || async move {
        let findings = collect(&server, "").await;
        findings
            .map_err(|error| ObjectError::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string()))
    });
}

/// For the buckets whose directory starts with the prefix.
pub(crate) async fn collect(
    server: &FilesServer,
    prefix: &str,
) -> Result<Vec<CheckFinding>, FileError> {
    let (mut findings, mut after, mut omitted) = (Vec::<CheckFinding>::new(), String::new(), 0);
    loop {
        let page = server.service.bucket_reports(after).await?;
        let now_ms = server.node.clock().now_ms();
        for (directory, report) in page.iter().filter(|(own, _)| own.starts_with(prefix)) {
            let name = directory.trim_end_matches('/');
            let policy = Policy::of(name, &report.properties);
            let obeys_acls = policy.as_ref().is_ok_and(Policy::obeys_acls);
            findings.extend(of_policy(name, policy));
            findings.extend(of_objects(report).filter(|_| obeys_acls));
            findings.extend(of_time(name, report, now_ms));
        }
        synod_base::sort::by_key(&mut findings, |finding| !finding.is_problem);
        omitted += findings.len().saturating_sub(MAX_FINDINGS);
        findings.truncate(MAX_FINDINGS);
        let Some(last) = page.into_keys().next_back() else { break };
        after = last;
    }
    findings.extend((omitted > 0).then(|| CheckFinding {
        is_problem: false,
        what: format!("{omitted} more findings about buckets are not shown."),
        advice: "Open a bucket on the console's page of files to see its own.".into(),
    }));
    Ok(findings)
}

fn of_policy(name: &str, policy: Result<Policy, S3Error>) -> Option<CheckFinding> {
    let (is_problem, what) = match policy {
        Ok(policy) if !policy.is_public() => return None,
        Ok(policy) => {
            let how = if policy.has_writes() { "publicly writable" } else { "public" };
            let rights = policy.describe().join("; ");
            let what = format!("Bucket {name} is {how}. Without a key, S3 allows {rights}.");
            (policy.has_writes(), what)
        }
        Err(error) => (true, format!("The policy of bucket {name} allows nothing: {error}.")),
    };
    let advice = "If that is not intended, use `aws s3api delete-bucket-policy` and \
        `put-bucket-acl --acl private`.";
    Some(CheckFinding {
        is_problem,
        what: what.replace(char::is_control, " "),
        advice: advice.into(),
    })
}

fn of_objects(report: &BucketReport) -> Option<CheckFinding> {
    let paths = Vec::from_iter(report.public_objects.iter().map(|path| format!("{path:?}")));
    let more = if report.has_more_public_objects { " and more in that bucket" } else { "" };
    (!paths.is_empty()).then(|| CheckFinding {
        is_problem: false,
        what: format!("Objects are public by their ACL: {}{more}.", paths.join(", ")),
        advice: "If that is not intended, use `aws s3api put-object-acl --acl private`.".into(),
    })
}

fn of_time(name: &str, report: &BucketReport, now_ms: u64) -> Option<CheckFinding> {
    let gap_ms = report.expiry_time_ms?.abs_diff(now_ms);
    (gap_ms > DAY_MS / 12).then(|| CheckFinding {
        is_problem: false,
        what: format!(
            "Objects in bucket {name} may expire {} late, because the clock has jumped or the cluster \
             was stopped.",
            about(Duration::from_millis(gap_ms))
        ),
        advice: "For a rule with a Date, check the clocks, delete the rules and set them again.".into(),
    })
}

const MAX_FINDINGS: usize = 100;
