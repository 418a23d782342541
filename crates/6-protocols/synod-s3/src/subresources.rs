//! The parameters that select an operation. As in S3 the list is closed, and any other parameter is ignored.
//!
//! It has all those of Amazon's API reference and of MinIO's router, also the ones that Synod lacks.

use crate::Request;

/// Those of the request, sorted.
pub(crate) fn of(request: &Request) -> Vec<&str> {
    let is_read = request.method.is_safe();
    // Pages add all kinds of parameters to the address of a file.
    let is_download = is_read && !request.key.is_empty();
    let selects = |name: &&str| {
        OF_OBJECTS.contains(name)
            || (!is_download && OTHERS.contains(name))
            || (!is_read && *name == "partNumber")
    };
    request.query.keys().map(String::as_str).filter(selects).collect()
}

/// Whether a signature of version 2, which covers only named parameters, must cover this one.
pub(crate) fn is_signed(request: &Request, name: &str) -> bool {
    SIGNED.contains(&name)
        || name.starts_with("response-")
        // Clients leave these out. The holder of a URL for a bucket must not be able to lift its protection.
        || (!request.method.is_safe() && matches!(name, "ownershipControls" | "publicAccessBlock"))
}

/// Those with which an object can be read.
const OF_OBJECTS: &[&str] = &[
    "acl",
    "annotation",
    "attributes",
    "lambdaArn",
    "legal-hold",
    "retention",
    "tagging",
    "torrent",
    "uploadId",
    "uploads",
];
const OTHERS: &[&str] = &[
    "abac",
    "accelerate",
    "analytics",
    "cors",
    "default-storage-class",
    "delete",
    "encryption",
    "events",
    "intelligent-tiering",
    "inventory",
    "lifecycle",
    "location",
    "logging",
    "metadataAnnotationTable",
    "metadataConfiguration",
    "metadataInventoryTable",
    "metadataJournalTable",
    "metadataTable",
    "metrics",
    "notification",
    "object-lock",
    "ownershipControls",
    "part",
    "policy",
    "policyStatus",
    "publicAccessBlock",
    "renameObject",
    "replication",
    "replication-check",
    "replication-metrics",
    "replication-reset",
    "replication-reset-status",
    "requestPayment",
    "restore",
    "select",
    "session",
    "versioning",
    "versions",
    "website",
];
const SIGNED: &[&str] = &[
    "accelerate",
    "acl",
    "analytics",
    "cors",
    "delete",
    "inventory",
    "lifecycle",
    "location",
    "logging",
    "metrics",
    "notification",
    "object-lock",
    "partNumber",
    "policy",
    "policyStatus",
    "replication",
    "requestPayment",
    "tagging",
    "uploadId",
    "uploads",
    "versionId",
    "versioning",
    "versions",
    "website",
];
