//! Starts the port, and takes each request through its checks: address, signature, origin.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use axum::Router;
use axum::extract::{self, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method};
use axum::response::Response;
use synod_base::request_stats::RequestCounters;
use synod_client::NodeHandle;
use synod_client::audit;
use synod_files::Files;
use synod_files::objects::Objects;
use synod_files_server::FileAccess;
use synod_net::origin::{OriginGuard, Refusal};
use synod_net::port::{PortOptions, RequestMemory};
use synod_node::Identity;
use synod_protocol::{ApiGuard, Context, Service, Sockets};
use synod_s3::encoding::decode_lossy;
use synod_s3::{Action, ChunkSigner, Code, Hosts, Operation, Request, Result, S3Error, Signature};

use crate::acls::Acls;
use crate::body::RequestBody;
use crate::call::Call;
use crate::expiration::Expirations;
use crate::header_case::spell_etag;
use crate::keys::{AccessKeys, ID_BYTES};
use crate::operations::FormUpload;
use crate::responses::{self, set_header, unavailable};
use crate::setup::{self, SetupStatus};
use crate::unknown_hosts::UnknownHosts;
use crate::{LISTENER, S3_DOMAINS, S3_LIKE_MINIO, browsers, console, health, keys, operations};

struct S3Server {
    hosts: Hosts,
    unknown_hosts: UnknownHosts,
    setup: SetupStatus,
    node: NodeHandle,
    guard: ApiGuard,
    keys: Arc<AccessKeys>,
    access: FileAccess,
    acls: Arc<Acls>,
    /// With all permissions, only for reading the settings of buckets.
    objects: Objects,
    expirations: Arc<Expirations>,
    scheme: &'static str,
    counters: Arc<RequestCounters>,
    next_request_id: AtomicU64,
    /// Tells in an error which node has answered.
    host_id: String,
}

/// What is learned about a request that its response needs, even if it is an error.
#[derive(Default)]
struct ResponseParts {
    cors: HeaderMap,
    bucket: String,
    key: String,
}

pub(crate) fn start(context: &Context, sockets: &mut Sockets) -> io::Result<Service> {
    let (keys, guard) = (Arc::new(AccessKeys::new(context)), ApiGuard::new(context));
    let service = Service::new(keys::routes(keys.clone(), guard.clone()));
    let (setup_task, setup) = setup::start(context, keys.clone())?;
    let service = service.merge(setup_task);
    let sockets = sockets.take_tcp(&LISTENER);
    if sockets.is_empty() {
        return Ok(service);
    }
    let domains = context.settings.value(&S3_DOMAINS).unwrap_or_default();
    let domains = Vec::from_iter(domains.split(',').map(|name| name.trim().to_owned()));
    let advertised = [&context.client_urls[..], &LISTENER.listen_urls(&context.settings)].concat();
    let objects = context.extensions().get::<Files>()?.objects();
    let is_like_minio = context.settings.value(&S3_LIKE_MINIO) == Some(true);
    let acls = Acls {
        objects: objects.clone(),
        tables: context.tables.clone(),
        is_on_by_default: !is_like_minio,
    };
    let server = S3Server {
        hosts: Hosts::new(&domains, &advertised),
        unknown_hosts: UnknownHosts::new(objects.clone(), is_like_minio),
        setup,
        node: context.node.clone(),
        guard,
        keys,
        access: FileAccess::new(context)?,
        acls: Arc::new(acls),
        expirations: Arc::new(Expirations::new(objects.clone())),
        objects,
        scheme: if context.acceptor.is_some() { "https" } else { "http" },
        counters: context.apis.counters("s3"),
        next_request_id: AtomicU64::new(context.node.clock().now_ms() << 20),
        host_id: context.node_id.to_string(),
    };
    console::register(context, server.counters.clone());
    let options = PortOptions {
        name: "S3 port",
        origin_guard: OriginGuard::new(&[domains, advertised].concat()).deferred(),
        bypass: None,
        authenticator: None,
        needs_leader: None,
        ..context.port_options.clone()
    };
    let routes = Router::new().fallback(answer).with_state(Arc::new(server));
    Ok(service.merge(context.serve_http(options, routes, sockets)?))
}

async fn answer(State(server): State<Arc<S3Server>>, request: extract::Request) -> Response {
    let (started_at, (head, body)) = (Instant::now(), request.into_parts());
    let id = format!("{:016X}", server.next_request_id.fetch_add(1, Ordering::Relaxed));
    let mut body = RequestBody::new(&head, body);
    let (uri, mut parts) = (head.uri.clone(), ResponseParts::default());
    let result = server.serve(head, &mut body, &id, &mut parts).await;
    let is_failure = result.as_ref().is_err_and(|error| {
        error.code.status().is_server_error() && error.code != Code::NotImplemented
    });
    // A large upload takes as long as its client needs.
    server.counters.add_one((!body.is_large()).then(|| started_at.elapsed()), is_failure);
    let is_missing = result.as_ref().is_err_and(|error| error.code == Code::NoSuchKey);
    let mut response = result.unwrap_or_else(|error| {
        let error =
            error.about(&parts.bucket, &parts.key).with("Resource", decode_lossy(uri.path()));
        responses::error(&error.with("HostId", &server.host_id), &id)
    });
    let headers = response.headers_mut();
    headers.extend(parts.cors);
    if is_missing {
        set_header(headers, "x-amz-delete-marker", "false");
    }
    set_header(headers, "x-amz-request-id", &id);
    browsers::protect(headers);
    body.close(headers);
    spell_etag(&mut response).await;
    response
}

impl S3Server {
    async fn serve(
        &self,
        head: Parts,
        body: &mut RequestBody,
        id: &str,
        parts: &mut ResponseParts,
    ) -> Result<Response> {
        let Parts { method, uri, headers, mut extensions, .. } = head;
        let memory = extensions
            .remove()
            .map_or_else(|| self.node.memory().clone(), RequestMemory::into_account);
        // As on the other ports, a foreign page is denied also if its request is invalid.
        let is_foreign = extensions.get::<Refusal>().is_some() && !self.keys.are_required();
        let invalid = |error: S3Error| {
            if is_foreign { Code::AccessDenied.because(error.message) } else { error }
        };
        let mut request = Request::new(method, uri, headers, &self.hosts).map_err(invalid)?;
        if !is_foreign && health::is_check(&request) {
            return health::answer(&request, &self.setup, &self.objects).await;
        }
        self.setup.wait().await?;
        self.guard.wait_until_ready().await.map_err(unavailable)?;
        self.unknown_hosts.resolve(&mut request).await.map_err(invalid)?;
        (parts.bucket, parts.key) = (request.bucket.clone(), request.key.clone());
        let requires_keys = self.keys.are_required();
        if let Some(origin) = request.header("origin") {
            parts.cors =
                browsers::cors_headers(&self.objects, &request, origin, requires_keys).await?;
        }
        if request.method == Method::OPTIONS {
            return browsers::preflight(&request, &parts.cors);
        }
        let operation = Operation::of(&request).map_err(invalid)?;
        let action = Action::of(operation);
        // Browsers add no signature on their own, so a page that has a valid one was given it.
        let mut is_restricted = false;
        if let Some(refusal) = extensions.remove::<Refusal>().filter(|_| !requires_keys) {
            let may_read = refusal != Refusal::UntrustedHost && action == Some(Action::GetObject);
            match browsers::admit_foreign(&self.objects, &request, operation, refusal).await {
                Err(error) if may_read && error.code == Code::AccessDenied => is_restricted = true,
                other => other?,
            }
        }
        let mut form = None;
        if operation == Operation::PostObject {
            form = Some(Box::pin(FormUpload::read(&request, self.scheme, body, &memory)).await?);
        }
        let now_ms = self.node.clock().now_ms();
        let signature = match &form {
            Some(upload) => Signature::of_form(&upload.form)?,
            None => Signature::of(&request, now_ms / 1000)?,
        };
        let (who, signer) = match signature {
            _ if !requires_keys => ((!is_restricted).then_some(Identity::Nobody), None),
            Some(signature) => {
                let (who, signer) = self.authenticate(&request, signature).await?;
                (Some(who), signer)
            }
            None => {
                Box::pin(self.admit_unsigned(&request.bucket, action)).await?;
                (None, None)
            }
        };
        if let Some(upload) = &mut form {
            upload.admit(&mut request, now_ms)?;
        }
        self.acls.drop_unwanted(operation, &mut request).await?;
        let tag_reader = operations::lists_metadata(operation, &request)
            .then(|| self.access.with_public(who.clone(), Action::GetObjectTagging).objects());
        let files = match action {
            Some(action) => self.access.with_public(who, action),
            None => self.access.files(who.ok_or_else(unsigned)?),
        };
        let (objects, expirations) = (files.objects(), self.expirations.clone());
        let call = Call {
            request,
            objects,
            tag_reader,
            acls: self.acls.clone(),
            memory,
            data_directory: self.access.data_directory(),
            signer,
            request_id: id.to_owned(),
            scheme: self.scheme,
            expirations,
            form,
        };
        match operations::run(operation, call, body).await {
            Err(error) if is_restricted && error.code == Code::NoSuchKey => Err(invalid(error)),
            result => result,
        }
    }

    /// Refuses what cannot be public before its body takes any memory. The file store checks each path.
    async fn admit_unsigned(&self, name: &str, action: Option<Action>) -> Result<()> {
        let action = action.ok_or_else(unsigned)?;
        if action == Action::GetObject {
            return Ok(());
        }
        self.acls.policy(name).await?.has(action).then_some(()).ok_or_else(unsigned)
    }

    async fn authenticate(
        &self,
        request: &Request,
        signature: Signature<'_>,
    ) -> Result<(Identity, Option<ChunkSigner>)> {
        let found = self.keys.find(signature.access_key).await;
        let Some((who, secret)) = found.map_err(|error| unavailable(error.reason))? else {
            // Any other text may be a secret in the wrong setting.
            let id = Some(signature.access_key)
                .filter(|id| id.len() == ID_BYTES && id.starts_with("SY"));
            audit::login_failed("", &format!("invalid access key {}", id.unwrap_or("ID")));
            return Err(Code::InvalidAccessKeyId.because(UNKNOWN_KEY));
        };
        let id = signature.access_key;
        let signer = signature.verify(request, &secret).inspect_err(|_| {
            if let Identity::User { name, .. } = &who {
                audit::login_failed(name, &format!("invalid signature for the access key {id}"));
            }
        })?;
        audit::set_user(&who);
        Ok((who, signer))
    }
}

fn unsigned() -> S3Error {
    Code::AccessDenied.because("the request must be signed with an access key")
}

const UNKNOWN_KEY: &str = "the access key does not exist, or its user was deleted or has a new password; \
    see `synod access-keys`";
