//! PostObject. The fields have the signature, so they are read first; the file is then stored as by a put.

use std::ops::RangeInclusive;
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use synod_base::MemoryBudget;
use synod_base::memory::Reservation;
use synod_files::objects::Writer;
use synod_s3::encoding::{encode_path, quoted};
use synod_s3::xml::{Document, parsable};
use synod_s3::{Code, Digests, Form, FormReader, Piece, Request, Result, Verifier, metadata};
use tokio::time::timeout;

use super::put::{attributes, stored};
use crate::body::{INCOMPLETE, RequestBody, resize};
use crate::call::Call;
use crate::file_sink::FileSink;
use crate::responses::{document, empty, set_header, transfer_failed};

/// A form that has been read up to its file.
pub(crate) struct FormUpload {
    pub form: Form,
    reader: FormReader,
    sizes: RangeInclusive<u64>,
    bucket_url: String,
}

impl FormUpload {
    /// The sender is not known yet, so it gets little time and memory.
    pub async fn read(
        request: &Request,
        scheme: &str,
        body: &mut RequestBody,
        memory: &MemoryBudget,
    ) -> Result<Box<Self>> {
        let mut reader = FormReader::new(request)?;
        let mut reserved = memory.charge(0);
        let fields = async {
            while let Some(input) = body.next_counted(&mut reserved).await? {
                if let Some(form) = reader.fields(&input)? {
                    return Ok(form);
                }
                let bytes = reserved.bytes() + input.len();
                resize(&mut reserved, bytes)?;
            }
            Err(Code::MalformedPOSTRequest.because("the form ends before its file"))
        };
        let form = timeout(FIELDS_TIMEOUT, fields).await;
        let form = form.map_err(|_| Code::RequestTimeout.because(INCOMPLETE))??;
        Ok(Box::new(FormUpload {
            form,
            reader,
            sizes: 0..=0,
            bucket_url: request.url(scheme).trim_end_matches('/').into(),
        }))
    }

    /// Checks the policy, and gives the request the form's key and headers.
    pub fn admit(&mut self, request: &mut Request, now_ms: u64) -> Result<()> {
        self.sizes = self.form.check_policy(&request.bucket, now_ms)?;
        self.form.apply_to(request)
    }

    async fn store(
        &mut self,
        call: &Call,
        body: &mut RequestBody,
        writer: &mut Writer,
    ) -> Result<(Digests, Reservation)> {
        let verifier = Verifier::new(&call.request, None, None)?;
        let mut sink = FileSink::new(call, body, writer, verifier)?;
        let (min, max) = (*self.sizes.start(), *self.sizes.end());
        let limits = || format!("the form's policy allows files of {min} to {max} bytes");
        let (mut input, mut size_bytes) = (Bytes::new(), 0);
        loop {
            let data = self.reader.file(&input)?;
            size_bytes += data.len() as u64;
            if size_bytes > max {
                return Err(Code::EntityTooLarge.because(limits()));
            }
            sink.push(Piece::Data(data)).await?;
            if self.reader.is_complete() {
                break;
            }
            let next = sink.next(body).await?;
            input = next.ok_or_else(|| Code::IncompleteBody.because(INCOMPLETE))?;
        }
        if size_bytes < min {
            return Err(Code::EntityTooSmall.because(limits()));
        }
        sink.finish().await
    }

    fn response(&self, request: &Request, etag: &str) -> Response {
        let location = format!("{}/{}", self.bucket_url, encode_path(&request.key));
        let redirect = self.form.redirect(request, etag);
        let mut response = match self.form.field("success_action_status") {
            _ if redirect.is_some() => empty(StatusCode::SEE_OTHER),
            Some("200") => empty(StatusCode::OK),
            Some("201") => {
                let mut xml = Document::without_namespace("PostResponse");
                xml.text("Location", &location).text("Bucket", &request.bucket);
                xml.text("Key", parsable(&request.key)).text("ETag", quoted(etag));
                (StatusCode::CREATED, document(xml)).into_response()
            }
            _ => empty(StatusCode::NO_CONTENT),
        };
        set_header(response.headers_mut(), "location", &redirect.unwrap_or(location));
        response
    }
}

pub(super) async fn upload(mut call: Call, body: &mut RequestBody) -> Result<Response> {
    let mut upload = call.form.take().expect("the server has read the form");
    let (properties, expect) = (metadata::of_request(&call.request)?, call.expectation().await?);
    let mut writer = call.objects.writer(&call.request.path());
    let (digests, _reserved) = upload.store(&call, body, &mut writer).await?;
    writer.finish(attributes(&digests, properties), expect).await.map_err(transfer_failed)?;
    Ok((stored(&digests), upload.response(&call.request, &digests.etag)).into_response())
}

const FIELDS_TIMEOUT: Duration = Duration::from_secs(60);
