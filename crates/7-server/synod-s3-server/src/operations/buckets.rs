//! Buckets, which are the top-level directories, and their CORS rules.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use synod_files::FileError;
use synod_files::objects::property::{ACL, OWNERSHIP, TAGS};
use synod_s3::encoding::encode_path;
use synod_s3::xml::{Document, Element, parsable};
use synod_s3::{
    Code, CorsRules, Request, Result, Tags, acl, check_bucket_name, dates, ownership, unset_setting,
};

use super::list::owner;
use crate::body::RequestBody;
use crate::browsers::CORS_PROPERTY;
use crate::call::Call;
use crate::responses::{document, empty, failed};

pub(super) async fn list(Call { request, objects, .. }: &Call) -> Result<Response> {
    let [prefix, after] =
        ["prefix", "continuation-token"].map(|name| request.parameter(name).unwrap_or_default());
    let limit = request.number("max-buckets")?.unwrap_or(u32::MAX).max(1) as usize;
    let mut buckets = objects.buckets().await.map_err(failed)?;
    buckets.retain(|bucket| bucket.name.starts_with(prefix) && bucket.name.as_str() > after);
    // One such directory would make the whole list unreadable.
    buckets.retain(|bucket| parsable(&bucket.name) == bucket.name);
    let mut xml = Document::new("ListAllMyBucketsResult");
    xml.element("Owner", owner).element("Buckets", |xml| {
        for bucket in buckets.iter().take(limit) {
            xml.element("Bucket", |xml| {
                xml.text("Name", &bucket.name).text("CreationDate", dates::iso(bucket.created_ms));
            });
        }
    });
    xml.optional("ContinuationToken", (buckets.len() > limit).then(|| &buckets[limit - 1].name));
    xml.optional("Prefix", request.parameter("prefix"));
    Ok(document(xml))
}

pub(super) async fn create(call: &mut Call, body: &mut RequestBody) -> Result<Response> {
    let (text, _reserved) = body.xml(call).await?;
    let (has_region, tags) = configuration(&call.request, &text)?;
    let (name, acl) = (&call.request.bucket, acl::of_request(&call.request)?);
    let mut ownership = ownership::of_request(&call.request)?;
    let disables_acls = ownership == Some(ownership::ENFORCED);
    if disables_acls && acl.is_some() {
        return Err(Code::InvalidRequest.because("BucketOwnerEnforced allows no public ACL"));
    } else if let Some(own) = ownership
        && call.acls.is_implied(own).await
    {
        ownership = None;
    }
    // rclone creates the bucket before it uploads, even as a user with rights on only a part of it.
    let created = match call.objects.bucket(name).await {
        Ok(old) if acl.is_some() && old.properties.get(ACL) != acl.as_ref() => {
            return Err(Code::BucketAlreadyOwnedByYou.because("the bucket exists with another ACL"));
        }
        Ok(old) if tags.is_some() && old.properties.get(TAGS) != tags.as_ref() => {
            return Err(Code::BucketAlreadyOwnedByYou.because("the bucket exists with other tags"));
        }
        Ok(old) if ownership.is_some() && !disables_acls && !call.acls.is_on(&old.properties) => {
            let why = "the bucket exists without ACLs";
            return Err(Code::BucketAlreadyOwnedByYou.because(why));
        }
        // The answer is a success, so ACLs must be disabled afterwards.
        Ok(old) if disables_acls && !has_region && !ownership::is_enforced(&old.properties) => {
            Ok(())
        }
        Ok(_) => Err(FileError::Exists(name.clone())),
        Err(_) => {
            check_bucket_name(name)?;
            call.objects.create_bucket(name).await
        }
    };
    for (key, value) in [(OWNERSHIP, ownership.map(str::to_owned)), (ACL, acl), (TAGS, tags)] {
        let Some(value) = value.filter(|_| created.is_ok()) else { continue };
        let set = call.objects.set_bucket_property(name, key, Some(value)).await.map_err(failed);
        set.map_err(|error| {
            let why = format!("the bucket exists, but {key} failed: {}", error.message);
            error.code.because(why)
        })?;
    }
    match created {
        // S3 reports this everywhere but in its default region.
        Err(FileError::Exists(_)) if has_region => {
            Err(Code::BucketAlreadyOwnedByYou.because("the bucket already exists"))
        }
        Ok(()) | Err(FileError::Exists(_)) => {
            Ok([("location", format!("/{}", encode_path(name)))].into_response())
        }
        Err(error) => Err(failed(error)),
    }
}

/// Whether the body of CreateBucket names a region, and its tags as they are stored.
fn configuration(request: &Request, body: &[u8]) -> Result<(bool, Option<String>)> {
    if body.is_empty() {
        return Ok((false, None));
    }
    match Element::parse(body, "CreateBucketConfiguration") {
        Ok(root) => {
            Ok((root.text_of("LocationConstraint").is_some(), Tags::of_new_bucket(&root)?.stored()))
        }
        // This is an upload whose host name starts with a bucket that does not exist.
        Err(_) if request.unknown_host.is_some() => Err(Code::NoSuchBucket.error()),
        Err(error) => Err(error),
    }
}

pub(super) async fn head(call: &Call) -> Result<Response> {
    call.objects.bucket(&call.request.bucket).await.map_err(failed)?;
    Ok([("x-amz-bucket-region", "us-east-1")].into_response())
}

pub(super) async fn delete(call: &Call) -> Result<Response> {
    match call.objects.delete_bucket(&call.request.bucket).await {
        Ok(()) => Ok(empty(StatusCode::NO_CONTENT)),
        Err(FileError::Exists(_)) => Err(Code::BucketNotEmpty.error()),
        Err(error) => Err(failed(error)),
    }
}

/// An empty element stands for the default region, or for versioning that was never enabled.
pub(super) async fn default_of(call: &Call, setting: &'static str) -> Result<Response> {
    call.objects.bucket(&call.request.bucket).await.map_err(failed)?;
    Ok(document(Document::new(setting)))
}

/// Reads or deletes a setting that Synod does not have.
pub(super) async fn unset(call: &Call) -> Result<Response> {
    call.objects.bucket(&call.request.bucket).await.map_err(failed)?;
    match unset_setting(&call.request).filter(|_| call.request.method.is_safe()) {
        Some(answer) => answer.map(document),
        None => Ok(empty(StatusCode::NO_CONTENT)),
    }
}

pub(super) async fn get_cors(call: &Call) -> Result<Response> {
    let bucket = call.objects.bucket(&call.request.bucket).await.map_err(failed)?;
    let missing = || Code::NoSuchCORSConfiguration.error();
    let xml = bucket.properties.get(CORS_PROPERTY).ok_or_else(missing)?;
    Ok(document(CorsRules::parse(xml.as_bytes())?.document()))
}

pub(super) async fn put_cors(call: &mut Call, body: &mut RequestBody) -> Result<Response> {
    let (text, _reserved) = body.xml(call).await?;
    CorsRules::parse(&text)?;
    set_cors(call, Some(String::from_utf8_lossy(&text).into_owned())).await?;
    Ok(empty(StatusCode::OK))
}

pub(super) async fn delete_cors(call: &Call) -> Result<Response> {
    set_cors(call, None).await?;
    Ok(empty(StatusCode::NO_CONTENT))
}

async fn set_cors(call: &Call, xml: Option<String>) -> Result<()> {
    call.objects.set_bucket_property(&call.request.bucket, CORS_PROPERTY, xml).await.map_err(failed)
}
