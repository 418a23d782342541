//! `GET` of a directory: one page of its entries, as JSON.

use axum::response::Response;
use serde_json::{Value, json};
use synod_files::{FileInfo, List, Page};
use synod_protocol::json_response;
use synod_protocol::objects::ObjectError;

use super::routes::{FileRequest, etag, failed, invalid};

pub(super) async fn page(request: &FileRequest, query: &str) -> Result<Response, ObjectError> {
    let mut list = List::children(&request.path);
    for (name, value) in form_urlencoded::parse(query.as_bytes()) {
        match &*name {
            "after" => list.after = value.into_owned(),
            "limit" => list.limit = value.parse().map_err(|_| invalid("limit must be a number"))?,
            "recursive" => {
                list.is_recursive =
                    value.parse().map_err(|_| invalid("recursive must be true or false"))?
            }
            _ => return Err(invalid("the parameters are after, limit and recursive")),
        }
    }
    let Page { files, directories, next } = request.files.list(list).await.map_err(failed)?;
    let files = Vec::from_iter(files.iter().map(describe));
    Ok(json_response(Ok(json!({ "files": files, "directories": directories, "next": next }))))
}

pub(super) fn describe(file: &FileInfo) -> Value {
    let FileInfo { path, size_bytes, modified_ms, .. } = file;
    json!({ "path": path, "bytes": size_bytes, "modified_ms": modified_ms, "etag": etag(file) })
}
