//! MinIO's health checks, which start scripts and `mc ready` send unsigned.

use std::time::Duration;

use axum::http::{Method, StatusCode};
use axum::response::Response;
use synod_files::FileError;
use synod_files::objects::Objects;
use synod_s3::{Code, Request, Result};
use tokio::time::timeout;

use crate::responses::{empty, unavailable};
use crate::setup::SetupStatus;

/// A signed request for one of these paths means an object in the bucket `minio`.
pub(crate) fn is_check(request: &Request) -> bool {
    request.bucket == "minio"
        && [LIVE, "health/ready", "health/cluster", "health/cluster/read"].contains(&&*request.key)
        && matches!(request.method, Method::GET | Method::HEAD)
        && request.header("authorization").is_none()
        && request.parameter("X-Amz-Signature").or(request.parameter("Signature")).is_none()
}

/// A node is ready if it can read the index of files, which takes a majority of its replicas.
pub(crate) async fn answer(
    request: &Request,
    setup: &SetupStatus,
    objects: &Objects,
) -> Result<Response> {
    if request.parameter("maintenance") == Some("true") {
        return Err(Code::PreconditionFailed.because("ask `synod can-stop` instead"));
    }
    let ready = async {
        setup.wait().await?;
        match objects.bucket(&request.bucket).await {
            Ok(_) | Err(FileError::NoBucket(_)) => Ok(()),
            Err(error) => Err(unavailable(error)),
        }
    };
    if request.key != LIVE {
        timeout(READY_TIMEOUT, ready).await.map_err(|_| unavailable("the node is not ready"))??;
    }
    Ok(empty(StatusCode::OK))
}

const LIVE: &str = "health/live";
const READY_TIMEOUT: Duration = Duration::from_secs(3);
