//! Finds the operation of a request.
//!
//! A feature that Synod lacks is refused: `PUT key?retention` taken for an upload would destroy the object,
//! and an ignored request for encryption would mislead its sender.

use crate::{Code, Request, Result, check_version, minio, subresources, unset};

/// Named as in Amazon's API reference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    ListBuckets,
    CreateBucket,
    HeadBucket,
    DeleteBucket,
    GetBucketLocation,
    GetBucketVersioning,
    GetBucketCors,
    PutBucketCors,
    DeleteBucketCors,
    GetBucketPolicy,
    PutBucketPolicy,
    DeleteBucketPolicy,
    GetBucketPolicyStatus,
    GetBucketAcl,
    PutBucketAcl,
    GetBucketTagging,
    PutBucketTagging,
    DeleteBucketTagging,
    GetBucketLifecycle,
    PutBucketLifecycle,
    DeleteBucketLifecycle,
    GetBucketOwnershipControls,
    PutBucketOwnershipControls,
    DeleteBucketOwnershipControls,
    GetPublicAccessBlock,
    PutPublicAccessBlock,
    DeletePublicAccessBlock,
    ListObjects,
    ListObjectsV2,
    ListObjectVersions,
    PutObject,
    PostObject,
    CopyObject,
    GetObject,
    HeadObject,
    GetObjectTagging,
    PutObjectTagging,
    DeleteObjectTagging,
    GetObjectAcl,
    PutObjectAcl,
    DeleteObject,
    DeleteObjects,
    CreateMultipartUpload,
    UploadPart,
    UploadPartCopy,
    CompleteMultipartUpload,
    AbortMultipartUpload,
    ListMultipartUploads,
    ListParts,
    /// Such as GetBucketWebsite.
    GetUnsetSetting,
    DeleteUnsetSetting,
}

enum Target {
    Service,
    Bucket,
    Object,
}

impl Operation {
    /// Fails with `NotImplemented` if the request needs a feature that Synod lacks.
    pub fn of(request: &Request) -> Result<Operation> {
        use Operation::*;
        use Target::*;
        request.check_address()?;
        minio::check(request)?;
        check_headers(request)?;
        check_version(request.parameter("versionId"))?;
        let target = match (&*request.bucket, &*request.key) {
            ("", _) => Service,
            (_, "") => Bucket,
            _ => Object,
        };
        let is_copy = request.header("x-amz-copy-source").is_some();
        Ok(match (target, request.method.as_str(), &subresources::of(request)[..]) {
            // A client would read the list of buckets as an empty list of objects.
            (Service, "GET", []) if request.unknown_host.is_some() && lists_objects(request) => {
                return Err(
                    Code::NoSuchBucket.because("a bucket in the host name needs --s3-domains")
                );
            }
            (Service, "GET", []) => ListBuckets,
            (Bucket, "PUT", []) if !is_copy => CreateBucket,
            (Bucket, "HEAD", []) => HeadBucket,
            (Bucket, "DELETE", []) => DeleteBucket,
            (Bucket, "GET", []) if request.parameter("list-type") == Some("2") => ListObjectsV2,
            (Bucket, "GET", []) => ListObjects,
            (Bucket, "GET", ["versions"]) => ListObjectVersions,
            (Bucket, "GET", ["location"]) => GetBucketLocation,
            (Bucket, "GET", ["versioning"]) => GetBucketVersioning,
            (Bucket, "GET", ["uploads"]) => ListMultipartUploads,
            (Bucket, "GET", ["cors"]) => GetBucketCors,
            (Bucket, "PUT", ["cors"]) => PutBucketCors,
            (Bucket, "DELETE", ["cors"]) => DeleteBucketCors,
            (Bucket, "GET", ["policy"]) => GetBucketPolicy,
            (Bucket, "PUT", ["policy"]) => PutBucketPolicy,
            (Bucket, "DELETE", ["policy"]) => DeleteBucketPolicy,
            (Bucket, "GET", ["policyStatus"]) => GetBucketPolicyStatus,
            (Bucket, "GET", ["acl"]) => GetBucketAcl,
            (Bucket, "PUT", ["acl"]) => PutBucketAcl,
            (Bucket, "GET", ["tagging"]) => GetBucketTagging,
            (Bucket, "PUT", ["tagging"]) => PutBucketTagging,
            (Bucket, "DELETE", ["tagging"]) => DeleteBucketTagging,
            (Bucket, "GET", ["lifecycle"]) => GetBucketLifecycle,
            (Bucket, "PUT", ["lifecycle"]) => PutBucketLifecycle,
            (Bucket, "DELETE", ["lifecycle"]) => DeleteBucketLifecycle,
            (Bucket, "GET", ["ownershipControls"]) => GetBucketOwnershipControls,
            (Bucket, "PUT", ["ownershipControls"]) => PutBucketOwnershipControls,
            (Bucket, "DELETE", ["ownershipControls"]) => DeleteBucketOwnershipControls,
            (Bucket, "GET", ["publicAccessBlock"]) => GetPublicAccessBlock,
            (Bucket, "PUT", ["publicAccessBlock"]) => PutPublicAccessBlock,
            (Bucket, "DELETE", ["publicAccessBlock"]) => DeletePublicAccessBlock,
            (Bucket, "POST", ["delete"]) => DeleteObjects,
            (Bucket, "POST", []) => PostObject,
            (Object, "PUT", []) if is_copy => CopyObject,
            (Object, "PUT", []) => PutObject,
            (Object, "GET", []) => GetObject,
            (Object, "HEAD", []) => HeadObject,
            (Object, "DELETE", []) => DeleteObject,
            (Object, "GET", ["tagging"]) => GetObjectTagging,
            (Object, "PUT", ["tagging"]) => PutObjectTagging,
            (Object, "DELETE", ["tagging"]) => DeleteObjectTagging,
            (Object, "GET", ["acl"]) => GetObjectAcl,
            (Object, "PUT", ["acl"]) => PutObjectAcl,
            (Object, "POST", ["uploads"]) => CreateMultipartUpload,
            (Object, "PUT", ["partNumber", "uploadId"]) if is_copy => UploadPartCopy,
            (Object, "PUT", ["partNumber", "uploadId"]) => UploadPart,
            (Object, "POST", ["uploadId"]) => CompleteMultipartUpload,
            (Object, "DELETE", ["uploadId"]) => AbortMultipartUpload,
            (Object, "GET", ["uploadId"]) => ListParts,
            (Bucket | Object, "GET", [name]) if unset::answer(request, name).is_some() => {
                GetUnsetSetting
            }
            (Bucket, "DELETE", [name]) if unset::DELETABLE.contains(name) => DeleteUnsetSetting,
            (_, method, []) => {
                return Err(Code::MethodNotAllowed.because(format!("{method} is not allowed here")));
            }
            (_, method, names) => return unsupported(&format!("{method} ?{}", names.join("&"))),
        })
    }
}

fn lists_objects(request: &Request) -> bool {
    ["list-type", "encoding-type"].iter().any(|name| request.parameter(name).is_some())
}

fn check_headers(request: &Request) -> Result<()> {
    for (name, value) in &request.headers {
        let is_supported = match (name.as_str(), value.as_bytes()) {
            (_, b"") => true,
            ("x-amz-storage-class", value) => matches!(value, b"STANDARD" | b"REDUCED_REDUNDANCY"),
            ("x-amz-bucket-object-lock-enabled", value) => value.eq_ignore_ascii_case(b"false"),
            ("x-amz-if-match-size" | "x-amz-if-match-last-modified-time", _) => {
                request.method == "DELETE"
                    && !request.key.is_empty()
                    && subresources::of(request).is_empty()
            }
            ("content-range", _) => request.method.is_safe(),
            (name, _) => !UNSUPPORTED_PREFIXES.iter().any(|prefix| name.starts_with(prefix)),
        };
        if !is_supported {
            return unsupported(&format!("what the header {name} asks for"));
        }
    }
    Ok(())
}

pub(crate) fn unsupported<T>(what: &str) -> Result<T> {
    Err(Code::NotImplemented.because(format!("Synod does not support {what}")))
}

const UNSUPPORTED_PREFIXES: &[&str] = &[
    "x-amz-copy-source-server-side-encryption",
    "x-amz-if-match-",
    "x-amz-object-lock-",
    "x-amz-server-side-encryption",
    "x-amz-website-",
    "x-amz-write-offset-bytes",
];
