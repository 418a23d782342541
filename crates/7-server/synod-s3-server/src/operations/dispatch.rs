//! The function of each operation.

use axum::response::Response;
use synod_s3::{Operation, Result};

use super::{buckets, copy, delete, get, list, multipart, put};
use crate::body::RequestBody;
use crate::call::Call;

pub(crate) async fn run(
    operation: Operation,
    mut call: Call,
    body: &mut RequestBody,
) -> Result<Response> {
    use Operation::*;
    match operation {
        ListBuckets => buckets::list(&call).await,
        CreateBucket => buckets::create(&mut call, body).await,
        HeadBucket => buckets::head(&call).await,
        DeleteBucket => buckets::delete(&call).await,
        GetBucketLocation => buckets::default_of(&call, "LocationConstraint").await,
        GetBucketVersioning => buckets::default_of(&call, "VersioningConfiguration").await,
        GetBucketCors => buckets::get_cors(&call).await,
        PutBucketCors => buckets::put_cors(&mut call, body).await,
        DeleteBucketCors => buckets::delete_cors(&call).await,
        GetUnsetSetting | DeleteUnsetSetting => buckets::unset(&call).await,
        ListObjects => list::objects(&call).await,
        ListObjectsV2 => list::objects_v2(&call).await,
        ListObjectVersions => list::versions(&call).await,
        ListMultipartUploads => list::uploads(&call).await,
        PutObject => put::object(&mut call, body).await,
        UploadPart => put::part(&mut call, body).await,
        CopyObject => copy::object(call).await,
        UploadPartCopy => copy::part(call).await,
        GetObject | HeadObject => get::object(&call).await,
        GetObjectTagging => get::tags(&call).await,
        DeleteObject => delete::one(&call).await,
        DeleteObjects => delete::many(&mut call, body).await,
        CreateMultipartUpload => multipart::create(&call).await,
        CompleteMultipartUpload => multipart::complete(call, body).await,
        AbortMultipartUpload => multipart::abort(&call).await,
        ListParts => multipart::list_parts(&call).await,
    }
}
