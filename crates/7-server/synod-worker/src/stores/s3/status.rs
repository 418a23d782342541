//! Corrects misleading response statuses, because the client acts on the status alone.
//!
//! S3 has three such cases. A slow request gets 200 at once, then whitespace, and finally perhaps an error in
//! the body. 409 does not describe the object's state (412 does), but means that another request for it is in
//! progress. And 400 also stands for some errors that pass, such as a timeout.

use bytes::Bytes;
use hyper::StatusCode;
use hyper::http::response::Parts;

/// The answer with the status that it should have had.
pub(super) fn of(is_post: bool, mut head: Parts, mut body: Bytes) -> (Parts, Bytes) {
    let is_transient = head.status == StatusCode::BAD_REQUEST
        && error_code(String::from_utf8_lossy(&body).trim_start())
            .is_some_and(|code| TRANSIENT_CODES.contains(&code));
    if is_transient || head.status == StatusCode::CONFLICT {
        // The client retries this status.
        head.status = StatusCode::SERVICE_UNAVAILABLE;
    }
    // Only POST responses are certain not to contain object data.
    if is_post && head.status.is_success() {
        body = body.slice(body.len() - body.trim_ascii_start().len()..);
        if let Some(code) = error_code(&String::from_utf8_lossy(&body)) {
            head.status = status_of(code);
        }
    }
    (head, body)
}

/// The code of an answer that is an error.
fn error_code(text: &str) -> Option<&str> {
    let text = match text.strip_prefix("<?xml") {
        Some(declared) => declared.split_once("?>")?.1.trim_start(),
        None => text,
    };
    let error = text.strip_prefix("<Error").filter(|rest| rest.starts_with(['>', '/', ' ']))?;
    let code = error.split_once("<Code>").and_then(|(_, behind)| behind.split_once("</Code>"));
    Some(code.map_or("", |(code, _)| code.trim()))
}

/// The status that S3 uses for this error when it has not already sent 200.
fn status_of(code: &str) -> StatusCode {
    match code {
        "AccessDenied" => StatusCode::FORBIDDEN,
        "NoSuchUpload" | "NoSuchKey" | "NoSuchBucket" => StatusCode::NOT_FOUND,
        "EntityTooSmall" | "EntityTooLarge" | "InvalidPart" | "InvalidPartOrder"
        | "InvalidRequest" | "MalformedXML" => StatusCode::BAD_REQUEST,
        "PreconditionFailed" => StatusCode::PRECONDITION_FAILED,
        // `InternalError`, `SlowDown` and unknown codes: a retry is harmless.
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}

/// The codes with the status 400 that say nothing against the request itself.
const TRANSIENT_CODES: [&str; 8] = [
    "RequestTimeout",
    "IncompleteBody",
    "PriorRequestNotComplete",
    "RequestLimitExceeded",
    "SlowDown",
    "Throttling",
    "ThrottlingException",
    "KMS.ThrottlingException",
];

#[cfg(test)]
mod tests {
    use super::*;

    fn status(status: u16, is_post: bool, body: &'static str) -> (u16, Bytes) {
        let answer = hyper::Response::builder().status(status).body(()).unwrap();
        let (head, body) = of(is_post, answer.into_parts().0, Bytes::from_static(body.as_bytes()));
        (head.status.as_u16(), body)
    }

    #[test]
    fn an_error_behind_blanks_counts_though_the_status_says_success() {
        let error = "  \n <?xml version=\"1.0\"?>\n<Error><Code>NoSuchUpload</Code></Error>";
        assert_eq!(status(200, true, error).0, 404);
        assert_eq!(status(200, true, "<Error><Code>SlowDown</Code></Error>").0, 503);
        assert_eq!(status(200, true, "<Error/>").0, 503);
        let done =
            "\n\n<CompleteMultipartUploadResult><ETag>e</ETag></CompleteMultipartUploadResult>";
        assert_eq!(status(200, true, done), (200, Bytes::from(done.trim())));
    }

    #[test]
    fn what_an_object_holds_is_no_verdict() {
        let object = " <Error><Code>SlowDown</Code></Error>";
        assert_eq!(status(200, false, object), (200, Bytes::from(object)));
    }

    #[test]
    fn a_bad_request_is_tried_again_only_if_its_code_is_transient() {
        assert_eq!(status(400, false, "<Error><Code>RequestTimeout</Code></Error>").0, 503);
        assert_eq!(status(400, false, "<Error><Code>InvalidArgument</Code></Error>").0, 400);
    }

    #[test]
    fn a_conflict_is_to_be_tried_again_and_an_unmet_condition_is_not() {
        assert_eq!(status(409, false, "").0, 503);
        assert_eq!(status(412, false, "").0, 412);
    }
}
