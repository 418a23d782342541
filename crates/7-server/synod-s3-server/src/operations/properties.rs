//! Policies, expiry rules, ACLs and tags. Each is one property of the request's bucket or object.

use axum::http::StatusCode;
use axum::response::Response;
use synod_files::objects::Properties;
use synod_files::objects::property::{ACL, LIFECYCLE, POLICY, TAGS};
use synod_net::response::respond;
use synod_s3::xml::{DECLARATION, Document};
use synod_s3::{Code, Lifecycle, Policy, Result, Tags, acl};

use super::get::read_failed;
use crate::body::RequestBody;
use crate::call::Call;
use crate::responses::{document, empty, failed};

pub(super) async fn get_policy(call: &Call) -> Result<Response> {
    let json = get(call).await?.remove(POLICY);
    let json = json.ok_or_else(|| Code::NoSuchBucketPolicy.because("the bucket has no policy"))?;
    Ok(respond(StatusCode::OK, "application/json", json))
}

pub(super) async fn get_policy_status(call: &Call) -> Result<Response> {
    let policy = Policy::of(&call.request.bucket, &get(call).await?)?;
    let mut xml = Document::new("PolicyStatus");
    xml.text("IsPublic", !policy.describe().is_empty());
    Ok(document(xml))
}

pub(super) async fn put_policy(call: &mut Call, body: &mut RequestBody) -> Result<Response> {
    let (text, _reserved) = body.xml(call).await?;
    Policy::parse(&call.request.bucket, &text)?;
    set(call, POLICY, Some(String::from_utf8_lossy(&text).into_owned())).await
}

pub(super) async fn get_lifecycle(call: &Call) -> Result<Response> {
    let missing = || Code::NoSuchLifecycleConfiguration.because("the bucket has no expiry rules");
    let xml = get(call).await?.remove(LIFECYCLE).ok_or_else(missing)?;
    Ok(respond(StatusCode::OK, "application/xml", format!("{DECLARATION}{xml}")))
}

pub(super) async fn put_lifecycle(call: &mut Call, body: &mut RequestBody) -> Result<Response> {
    let (text, _reserved) = body.xml(call).await?;
    set(call, LIFECYCLE, Some(Lifecycle::parse(&text)?.into_xml())).await?;
    Ok(empty(StatusCode::OK))
}

pub(super) async fn get_acl(call: &Call) -> Result<Response> {
    let name = get(call).await?.remove(ACL);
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
    set(call, ACL, name).await?;
    Ok(empty(StatusCode::OK))
}

pub(super) async fn get_tags(call: &Call) -> Result<Response> {
    let properties = get(call).await?;
    if call.request.key.is_empty() && !properties.contains_key(TAGS) {
        return Err(Code::NoSuchTagSet.because("the bucket has no tags"));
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
