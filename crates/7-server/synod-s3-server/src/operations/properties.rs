//! Policies, public access blocks, ownerships, expiry rules, ACLs and tags. Each is one property of the
//! request's bucket or object.

use axum::http::StatusCode;
use axum::response::Response;
use synod_files::objects::Properties;
use synod_files::objects::property::{
    ACL, LIFECYCLE, OWNERSHIP, POLICY, PUBLIC_ACCESS_BLOCK, TAGS,
};
use synod_net::response::respond;
use synod_s3::xml::{DECLARATION, Document};
use synod_s3::{Code, Lifecycle, Policy, PublicAccessBlock, Result, Tags, acl, ownership};

use super::get::read_failed;
use crate::body::RequestBody;
use crate::call::Call;
use crate::responses::{document, empty, failed, set_header};

pub(super) async fn get_policy(call: &Call) -> Result<Response> {
    let json = get(call).await?.remove(POLICY);
    let json = json.ok_or_else(|| Code::NoSuchBucketPolicy.error())?;
    Ok(respond(StatusCode::OK, "application/json", json))
}

pub(super) async fn get_policy_status(call: &Call) -> Result<Response> {
    let policy = Policy::of(&call.request.bucket, &get(call).await?)?;
    let mut xml = Document::new("PolicyStatus");
    xml.text("IsPublic", policy.is_public());
    Ok(document(xml))
}

pub(super) async fn put_policy(call: &mut Call, body: &mut RequestBody) -> Result<Response> {
    let (text, _reserved) = body.xml(call).await?;
    Policy::parse(&call.request.bucket, &text)?;
    set(call, POLICY, Some(String::from_utf8_lossy(&text).into_owned())).await
}

pub(super) async fn get_block(call: &Call) -> Result<Response> {
    let properties = get(call).await?;
    if !properties.contains_key(PUBLIC_ACCESS_BLOCK) {
        return Err(Code::NoSuchPublicAccessBlockConfiguration
            .because("the bucket has no public access block"));
    }
    Ok(document(PublicAccessBlock::of(&properties).document()))
}

pub(super) async fn put_block(call: &mut Call, body: &mut RequestBody) -> Result<Response> {
    let (text, _reserved) = body.xml(call).await?;
    set(call, PUBLIC_ACCESS_BLOCK, Some(PublicAccessBlock::parse(&text)?.stored())).await?;
    Ok(empty(StatusCode::OK))
}

pub(super) async fn get_ownership(call: &Call) -> Result<Response> {
    let missing =
        || Code::OwnershipControlsNotFoundError.because("the bucket has no ownership controls");
    let name = get(call).await?.remove(OWNERSHIP).ok_or_else(missing)?;
    Ok(document(ownership::document(&name)))
}

pub(super) async fn put_ownership(call: &mut Call, body: &mut RequestBody) -> Result<Response> {
    let (text, _reserved) = body.xml(call).await?;
    set(call, OWNERSHIP, Some(ownership::parse(&text)?.into())).await?;
    Ok(empty(StatusCode::OK))
}

pub(super) async fn get_lifecycle(call: &Call) -> Result<Response> {
    let properties = get(call).await?;
    let xml =
        properties.get(LIFECYCLE).ok_or_else(|| Code::NoSuchLifecycleConfiguration.error())?;
    let mut response = respond(StatusCode::OK, "application/xml", format!("{DECLARATION}{xml}"));
    let size = properties.get(TRANSITION_SIZE).map_or(DEFAULT_TRANSITION_SIZE, String::as_str);
    set_header(response.headers_mut(), TRANSITION_SIZE, size);
    Ok(response)
}

pub(super) async fn put_lifecycle(call: &mut Call, body: &mut RequestBody) -> Result<Response> {
    let (text, _reserved) = body.xml(call).await?;
    let rules = Lifecycle::parse(&text)?.into_xml();
    let size = call.request.header(TRANSITION_SIZE).unwrap_or(DEFAULT_TRANSITION_SIZE);
    let stored = (size != DEFAULT_TRANSITION_SIZE).then(|| size.to_owned());
    let is_same_size = get(call).await?.remove(TRANSITION_SIZE) == stored;
    set(call, LIFECYCLE, Some(rules)).await?;
    if !is_same_size {
        set(call, TRANSITION_SIZE, stored).await?;
    }
    let mut response = empty(StatusCode::OK);
    set_header(response.headers_mut(), TRANSITION_SIZE, size);
    Ok(response)
}

/// As S3 does, it reports the ACL that is in effect.
pub(super) async fn get_acl(call: &Call) -> Result<Response> {
    let mut name = get(call).await?.remove(ACL);
    if name.is_some() && !call.acls.policy(&call.request.bucket).await?.obeys_acls() {
        name = None;
    }
    Ok(document(acl::document(name.as_deref())))
}

pub(super) async fn put_acl(call: &mut Call, body: &mut RequestBody) -> Result<Response> {
    let (text, _reserved) = body.xml(call).await?;
    let name = match call.request.header(ACL) {
        None => acl::parse(&text)?,
        Some(_) if text.is_empty() => acl::of_request(&call.request)?,
        Some(_) => {
            return Err(Code::InvalidRequest.because("expected x-amz-acl or a body, not both"));
        }
    };
    if name.is_some() {
        call.acls.require(&call.request.bucket).await?;
    }
    set(call, ACL, name).await?;
    Ok(empty(StatusCode::OK))
}

pub(super) async fn get_tags(call: &Call) -> Result<Response> {
    let properties = get(call).await?;
    if call.request.key.is_empty() && !properties.contains_key(TAGS) {
        return Err(Code::NoSuchTagSet.error());
    }
    Ok(document(Tags::of(&properties)?.document()))
}

pub(super) async fn put_tags(call: &mut Call, body: &mut RequestBody) -> Result<Response> {
    let (text, _reserved) = body.xml(call).await?;
    let max_count =
        if call.request.key.is_empty() { Tags::MAX_OF_BUCKET } else { Tags::MAX_OF_OBJECT };
    set(call, TAGS, Tags::parse(&text, max_count)?.stored()).await?;
    Ok(empty(StatusCode::OK))
}

async fn get(Call { request, objects, .. }: &Call) -> Result<Properties> {
    if request.key.is_empty() {
        return Ok(objects.bucket(&request.bucket).await.map_err(failed)?.properties);
    }
    Ok(objects.head(&request.path()).await.map_err(read_failed)?.attributes.properties)
}

pub(super) async fn set(call: &Call, name: &str, value: Option<String>) -> Result<Response> {
    let Call { request, objects, expirations, .. } = call;
    if request.header("if-match").or(request.header("if-none-match")).is_some() {
        return Err(Code::NotImplemented.because("this change cannot have a condition"));
    } else if request.key.is_empty() {
        objects.set_bucket_property(&request.bucket, name, value).await.map_err(failed)?;
        expirations.forget(&request.bucket);
    } else {
        objects.set_property(&request.path(), name, value).await.map_err(failed)?;
    }
    Ok(empty(StatusCode::NO_CONTENT))
}

/// A header of expiry rules, and the property that keeps it. It has no effect without transitions, but
/// Terraform waits until it reads back what it has sent.
const TRANSITION_SIZE: &str = "x-amz-transition-default-minimum-object-size";
const DEFAULT_TRANSITION_SIZE: &str = "all_storage_classes_128K";
