//! PutObject and UploadPart.

use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use synod_files::objects::property::{ACL, TAGS};
use synod_files::objects::{Attributes, Properties};
use synod_s3::encoding::quoted;
use synod_s3::multipart::{CHECKSUM_TYPE, algorithm_of, part_number};
use synod_s3::{Checksum, Digests, Result, metadata};

use crate::body::RequestBody;
use crate::call::Call;
use crate::responses::{failed, set_header, transfer_failed};

pub(super) async fn object(call: &mut Call, body: &mut RequestBody) -> Result<Response> {
    let (properties, expect) = (metadata::of_request(&call.request)?, call.expectation().await?);
    let mut writer = call.objects.writer(&call.request.path());
    let (digests, _reserved) = body.store(call, &mut writer, None).await?;
    let new = writer.finish(attributes(&digests, properties), expect).await;
    let (new, mut headers) = (new.map_err(transfer_failed)?, stored(&digests));
    call.expirations.describe(&call.request.bucket, &new, &mut headers).await;
    Ok(headers.into_response())
}

pub(super) async fn part(call: &mut Call, body: &mut RequestBody) -> Result<Response> {
    let (upload, number) = (call.upload()?, part_number(&call.request)?);
    let algorithm =
        algorithm_of(&call.objects.multipart(&upload).await.map_err(failed)?.properties);
    let mut writer = call.objects.writer(&upload.path);
    let (digests, _reserved) = body.store(call, &mut writer, algorithm).await?;
    writer
        .finish_part(upload.id, number, attributes(&digests, Properties::new()))
        .await
        .map_err(failed)?;
    Ok(stored(&digests).into_response())
}

/// Keeps the metadata, tags and ACL among `properties`, which may be an upload's or a copied object's.
pub(super) fn attributes(digests: &Digests, mut properties: Properties) -> Attributes {
    properties.retain(|name, _| metadata::is_metadata(name) || name == TAGS || name == ACL);
    if let Some(Checksum { algorithm, value }) = &digests.checksum {
        properties.insert(algorithm.header().into(), value.clone());
    }
    Attributes { etag: digests.etag.clone(), properties }
}

pub(super) fn stored(digests: &Digests) -> HeaderMap {
    let mut headers = HeaderMap::new();
    set_header(&mut headers, "etag", &quoted(&digests.etag));
    if let Some(checksum) = &digests.checksum {
        set_header(&mut headers, checksum.algorithm.header(), &checksum.value);
        set_header(&mut headers, CHECKSUM_TYPE, checksum.kind());
    }
    headers
}
