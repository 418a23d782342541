//! S3's error codes, and their statuses.

use hyper::StatusCode;
use thiserror::Error;

use crate::xml::{Document, parsable};

/// A result whose error is sent to the client.
pub type Result<T> = std::result::Result<T, S3Error>;

/// Only with `InternalError` can the request have taken effect.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{code:?}: {message}")]
pub struct S3Error {
    pub code: Code,
    pub message: String,
    /// Further elements of the response, by name.
    details: Vec<(&'static str, String)>,
}

impl S3Error {
    /// Adds an element to the response, unless the value is empty or the error has the element already.
    #[must_use]
    pub fn with(mut self, name: &'static str, value: impl ToString) -> Self {
        let value = value.to_string();
        if !value.is_empty() && self.details.iter().all(|(own, _)| *own != name) {
            self.details.push((name, value));
        }
        self
    }

    /// Names the bucket and the object that the error is about, unless it names others.
    #[must_use]
    pub fn about(self, bucket: &str, key: &str) -> Self {
        self.with("Key", key).with("BucketName", bucket)
    }

    /// Writes the children of an `Error` element.
    pub fn describe(&self, xml: &mut Document) {
        xml.text("Code", format_args!("{:?}", self.code)).text("Message", parsable(&self.message));
    }

    /// The body of the response.
    pub fn document(&self, request_id: &str) -> Document {
        let mut xml = Document::without_namespace("Error");
        self.describe(&mut xml);
        for (name, value) in &self.details {
            xml.text(name, parsable(value));
        }
        xml.text("RequestId", request_id);
        xml
    }
}

/// The variants are spelled as on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Code {
    AccessDenied,
    AuthorizationHeaderMalformed,
    AuthorizationQueryParametersError,
    BadDigest,
    BucketAlreadyOwnedByYou,
    BucketNotEmpty,
    EntityTooLarge,
    EntityTooSmall,
    IncompleteBody,
    InternalError,
    InvalidAccessKeyId,
    InvalidArgument,
    InvalidBucketName,
    InvalidDigest,
    InvalidPart,
    InvalidPartOrder,
    InvalidPolicyDocument,
    InvalidRange,
    InvalidRequest,
    InvalidTag,
    InvalidURI,
    KeyTooLongError,
    MalformedPOSTRequest,
    MalformedPolicy,
    MalformedTrailerError,
    MalformedXML,
    MaxMessageLengthExceeded,
    MetadataTooLarge,
    MethodNotAllowed,
    MissingContentLength,
    NoSuchBucket,
    NoSuchBucketPolicy,
    NoSuchCORSConfiguration,
    NoSuchConfiguration,
    NoSuchKey,
    NoSuchLifecycleConfiguration,
    NoSuchPublicAccessBlockConfiguration,
    NoSuchTagSet,
    NoSuchUpload,
    NoSuchWebsiteConfiguration,
    NotImplemented,
    ObjectLockConfigurationNotFoundError,
    OwnershipControlsNotFoundError,
    PreconditionFailed,
    QuotaExceeded,
    ReplicationConfigurationNotFoundError,
    RequestTimeTooSkewed,
    RequestTimeout,
    ServerSideEncryptionConfigurationNotFoundError,
    ServiceUnavailable,
    SignatureDoesNotMatch,
    SlowDown,
    StorageFull,
    XAmzContentSHA256Mismatch,
}

impl Code {
    /// An error with this code.
    pub fn because(self, message: impl Into<String>) -> S3Error {
        S3Error { code: self, message: message.into(), details: Vec::new() }
    }

    /// An error with the message that MinIO has for this code, because some programs compare it.
    pub fn error(self) -> S3Error {
        use Code::*;
        self.because(match self {
            BucketNotEmpty => "The bucket you tried to delete is not empty",
            NoSuchBucket => "The specified bucket does not exist",
            NoSuchBucketPolicy => "The bucket policy does not exist",
            NoSuchCORSConfiguration => "The CORS configuration does not exist",
            NoSuchKey => "The specified key does not exist.",
            NoSuchLifecycleConfiguration => "The lifecycle configuration does not exist",
            NoSuchTagSet => "The TagSet does not exist",
            NoSuchUpload => {
                "The specified multipart upload does not exist. The upload ID may be invalid, or the \
                 upload may have been aborted or completed."
            }
            PreconditionFailed => "At least one of the pre-conditions you specified did not hold",
            other => return self.because(format!("{other:?}")),
        })
    }

    /// The status of its response.
    pub fn status(self) -> StatusCode {
        use Code::*;
        match self {
            AccessDenied
            | InvalidAccessKeyId
            | QuotaExceeded
            | RequestTimeTooSkewed
            | SignatureDoesNotMatch => StatusCode::FORBIDDEN,
            NoSuchBucket
            | NoSuchCORSConfiguration
            | NoSuchKey
            | NoSuchBucketPolicy
            | NoSuchLifecycleConfiguration
            | NoSuchTagSet
            | NoSuchUpload => StatusCode::NOT_FOUND,
            MethodNotAllowed => StatusCode::METHOD_NOT_ALLOWED,
            BucketAlreadyOwnedByYou | BucketNotEmpty => StatusCode::CONFLICT,
            MissingContentLength => StatusCode::LENGTH_REQUIRED,
            PreconditionFailed => StatusCode::PRECONDITION_FAILED,
            InvalidRange => StatusCode::RANGE_NOT_SATISFIABLE,
            InternalError => StatusCode::INTERNAL_SERVER_ERROR,
            NotImplemented => StatusCode::NOT_IMPLEMENTED,
            ServiceUnavailable | SlowDown => StatusCode::SERVICE_UNAVAILABLE,
            StorageFull => StatusCode::INSUFFICIENT_STORAGE,
            NoSuchConfiguration
            | NoSuchPublicAccessBlockConfiguration
            | NoSuchWebsiteConfiguration
            | ObjectLockConfigurationNotFoundError
            | OwnershipControlsNotFoundError
            | ReplicationConfigurationNotFoundError
            | ServerSideEncryptionConfigurationNotFoundError => StatusCode::NOT_FOUND,
            _ => StatusCode::BAD_REQUEST,
        }
    }
}
