//! The function of each operation.

use axum::response::Response;
use synod_files::objects::property::{LIFECYCLE, OWNERSHIP, POLICY, PUBLIC_ACCESS_BLOCK, TAGS};
use synod_s3::{Operation, Result};

use super::{buckets, copy, delete, form, get, list, multipart, properties, put};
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
        PostObject => Box::pin(form::upload(call, body)).await,
        GetBucketPolicy => properties::get_policy(&call).await,
        GetBucketPolicyStatus => properties::get_policy_status(&call).await,
        PutBucketPolicy => properties::put_policy(&mut call, body).await,
        DeleteBucketPolicy => properties::set(&call, POLICY, None).await,
        GetPublicAccessBlock => properties::get_block(&call).await,
        PutPublicAccessBlock => properties::put_block(&mut call, body).await,
        DeletePublicAccessBlock => properties::set(&call, PUBLIC_ACCESS_BLOCK, None).await,
        GetBucketOwnershipControls => properties::get_ownership(&call).await,
        PutBucketOwnershipControls => properties::put_ownership(&mut call, body).await,
        DeleteBucketOwnershipControls => properties::set(&call, OWNERSHIP, None).await,
        GetBucketLifecycle => properties::get_lifecycle(&call).await,
        PutBucketLifecycle => properties::put_lifecycle(&mut call, body).await,
        DeleteBucketLifecycle => properties::set(&call, LIFECYCLE, None).await,
        GetBucketAcl | GetObjectAcl => properties::get_acl(&call).await,
        PutBucketAcl | PutObjectAcl => properties::put_acl(&mut call, body).await,
        GetBucketTagging | GetObjectTagging => properties::get_tags(&call).await,
        PutBucketTagging | PutObjectTagging => properties::put_tags(&mut call, body).await,
        DeleteBucketTagging | DeleteObjectTagging => properties::set(&call, TAGS, None).await,
        DeleteObject => delete::one(&call).await,
        DeleteObjects => delete::many(&mut call, body).await,
        CreateMultipartUpload => multipart::create(&call).await,
        CompleteMultipartUpload => multipart::complete(call, body).await,
        AbortMultipartUpload => multipart::abort(&call).await,
        ListParts => multipart::list_parts(&call).await,
    }
}
