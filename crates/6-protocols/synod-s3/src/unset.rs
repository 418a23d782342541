//! S3's answers about the settings that no bucket or object of Synod can have.

use crate::xml::Document;
use crate::{Code, Request, Result, subresources};

/// The answer to a read of such a setting. `None` if the request names none.
pub fn unset_setting(request: &Request) -> Option<Result<Document>> {
    subresources::of(request).into_iter().find_map(|name| answer(request, name))
}

pub(crate) fn answer(request: &Request, name: &str) -> Option<Result<Document>> {
    let missing = |code: Code| Err(code.because(format!("the bucket has no {name} configuration")));
    let with_field = |root: &'static str, field: &str, value: &str| {
        let mut xml = Document::new(root);
        xml.text(field, value);
        xml
    };
    let list = |root: &'static str| match request.parameter("id") {
        Some(_) => missing(Code::NoSuchConfiguration),
        None => Ok(with_field(root, "IsTruncated", "false")),
    };
    if !request.key.is_empty() {
        let error = Code::InvalidRequest.because("the bucket has no object lock");
        return matches!(name, "legal-hold" | "retention").then_some(Err(error));
    }
    Some(match name {
        "accelerate" => Ok(Document::new("AccelerateConfiguration")),
        "analytics" => list("ListBucketAnalyticsConfigurationResult"),
        "encryption" => missing(Code::ServerSideEncryptionConfigurationNotFoundError),
        "intelligent-tiering" => list("ListBucketIntelligentTieringConfigurationsOutput"),
        "inventory" => list("ListInventoryConfigurationsResult"),
        "logging" => Ok(Document::new("BucketLoggingStatus")),
        "metrics" => list("ListMetricsConfigurationsResult"),
        "notification" => Ok(Document::new("NotificationConfiguration")),
        "object-lock" => missing(Code::ObjectLockConfigurationNotFoundError),
        "replication" => missing(Code::ReplicationConfigurationNotFoundError),
        "requestPayment" => Ok(with_field("RequestPaymentConfiguration", "Payer", "BucketOwner")),
        "website" => missing(Code::NoSuchWebsiteConfiguration),
        _ => return None,
    })
}

/// Deleting one of these succeeds, and changes nothing.
pub(crate) const DELETABLE: &[&str] = &["encryption", "replication", "website"];
