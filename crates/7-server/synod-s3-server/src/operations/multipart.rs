//! Creates, inspects and ends multipart uploads. Completing one moves no data.

use axum::http::StatusCode;
use axum::response::Response;
use synod_files::FileError;
use synod_files::objects::{Expect, Part, Properties};
use synod_net::blocking::run_for_client;
use synod_s3::encoding::quoted;
use synod_s3::multipart::{self, CHECKSUM_ALGORITHM, CHECKSUM_TYPE, StoredPart};
use synod_s3::xml::{Document, Element, parsable};
use synod_s3::{Checksum, Code, Digests, Request, Result, dates, metadata};

use super::list::{MAX_ENTRIES, owner};
use super::put::attributes;
use crate::body::RequestBody;
use crate::call::Call;
use crate::responses::{document, empty, failed, set_header, unavailable};

pub(super) async fn create(Call { request, objects, .. }: &Call) -> Result<Response> {
    let (mut properties, checksum) =
        (metadata::of_request(request)?, multipart::checksum_properties(request)?);
    properties.extend(checksum.clone());
    let upload = objects.create_multipart(&request.path(), properties).await.map_err(failed)?;
    let mut xml = about("InitiateMultipartUploadResult", request);
    xml.text("UploadId", upload.id.0);
    let mut response = document(xml);
    for name in [CHECKSUM_ALGORITHM, CHECKSUM_TYPE] {
        if let Some(value) = checksum.get(name) {
            set_header(response.headers_mut(), name, value);
        }
    }
    Ok(response)
}

pub(super) async fn abort(call: &Call) -> Result<Response> {
    call.objects.abort_multipart(&call.upload()?).await.map_err(failed)?;
    Ok(empty(StatusCode::NO_CONTENT))
}

pub(super) async fn list_parts(call: &Call) -> Result<Response> {
    let (upload, after) = (call.upload()?, call.request.number("part-number-marker")?.unwrap_or(0));
    let limit = call.request.number("max-parts")?.unwrap_or(MAX_ENTRIES).min(MAX_ENTRIES) as usize;
    let properties = call.objects.multipart(&upload).await.map_err(failed)?.properties;
    let mut parts = call.objects.parts(&upload).await.map_err(failed)?;
    parts.retain(|part| part.number > after);
    let (page, rest) = parts.split_at(parts.len().min(limit));
    let mut xml = about("ListPartsResult", &call.request);
    xml.text("UploadId", upload.id.0)
        .text("PartNumberMarker", after)
        .text("NextPartNumberMarker", page.last().map_or(after, |last| last.number))
        .text("MaxParts", limit)
        .text("IsTruncated", limit > 0 && !rest.is_empty())
        .text("StorageClass", "STANDARD")
        .optional("ChecksumAlgorithm", properties.get(CHECKSUM_ALGORITHM))
        .optional("ChecksumType", properties.get(CHECKSUM_TYPE))
        .element("Initiator", owner)
        .element("Owner", owner);
    for part in page {
        xml.element("Part", |xml| {
            xml.text("PartNumber", part.number)
                .text("LastModified", dates::iso(part.modified_ms))
                .text("ETag", quoted(&part.attributes.etag))
                .text("Size", part.size_bytes);
            if let Some(checksum) = Checksum::stored(&part.attributes.properties) {
                checksum.describe(xml);
            }
        });
    }
    Ok(document(xml))
}

pub(super) async fn complete(mut call: Call, body: &mut RequestBody) -> Result<Response> {
    let expect = call.expectation().await?;
    let (text, _reserved) = body.xml(&mut call).await?;
    match expect {
        Expect::Anything => call.run_long(|call| commit(call, text, expect)).await,
        // Clients recognize a lost race only by its status.
        _ => commit(call, text, expect).await.map(document),
    }
}

async fn commit(call: Call, text: Vec<u8>, expect: Expect) -> Result<Document> {
    let (upload, Call { request, objects, scheme, .. }) = (call.upload()?, call);
    let properties = match objects.multipart(&upload).await {
        // A repeated completion succeeds, and changes nothing, as long as its object is current.
        Err(FileError::UploadClosed) => Properties::new(),
        open => open.map_err(failed)?.properties,
    };
    let mut parts = objects.parts(&upload).await.map_err(failed)?;
    let mut xml = about("CompleteMultipartUploadResult", &request);
    xml.text("Location", request.url(scheme));
    let assemble = move || -> Result<_> {
        let stored = Vec::from_iter(parts.iter().map(stored_part));
        let selected =
            multipart::select(&Element::parse(&text, "CompleteMultipartUpload")?, &stored)?;
        parts.retain(|part| selected.binary_search_by_key(&part.number, |own| own.number).is_ok());
        let digests = multipart::digests(&request, &properties, &selected)?;
        Ok((parts, attributes(&digests, properties), digests))
    };
    let (parts, attributes, digests) = run_for_client(assemble).await.map_err(unavailable)??;
    objects.complete(&upload, &parts, attributes, expect).await.map_err(|error| match error {
        FileError::Invalid(why) => Code::InvalidPart.because(why),
        other => failed(other),
    })?;
    xml.text("ETag", quoted(&digests.etag));
    if let Some(checksum) = digests.checksum {
        checksum.describe(xml.text("ChecksumType", checksum.kind()));
    }
    Ok(xml)
}

fn stored_part(Part { number, size_bytes, attributes, .. }: &Part) -> StoredPart {
    let digests = Digests {
        etag: attributes.etag.clone(),
        checksum: Checksum::stored(&attributes.properties),
    };
    StoredPart { number: *number, size_bytes: *size_bytes, digests }
}

fn about(root: &'static str, request: &Request) -> Document {
    let mut xml = Document::new(root);
    xml.text("Bucket", &request.bucket).text("Key", parsable(&request.key));
    xml
}
