//! The routes for the mesh's roots and identities, and for the gateways' ACME secrets. None of them returns
//! the key of a root.

use std::io;
use std::time::Duration;

use axum::Router;
use axum::body::to_bytes;
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode};
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use synod_base::{FormatVersion, teams};
use synod_client::{Embedded, Kv, NodeHandle};
use synod_protocol::objects::ObjectError;
use synod_protocol::outside::OutsideGate;
use synod_protocol::{ApiGuard, Context, Protocol, Service, Sockets, json_response};
use synod_routing::key_api::{
    ACME_PREFIX, ACME_SECRETS_PATH, AcmeSecret, IDENTITIES_PATH, IDENTITY_TTL_SECONDS,
    IdentityRequest, MESH_PATH,
};
use synod_routing::mesh::names;
use synod_routing::mesh::rules::ROOT_KEY;
use synod_state::auth::{Access, AuthQuestion, Permission};
use synod_state::kv::{KeyRange, PutRequest};

use super::authority::{Authority, PublicKey};
use super::table::KeyTable;
use crate::methods::{get, post};

pub(crate) const PROTOCOL: Protocol = Protocol::new(start);

#[derive(Clone)]
struct Api {
    guard: ApiGuard,
    node: NodeHandle,
    table: KeyTable,
    outside: OutsideGate,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum Change {
    Init { trust_domain: String },
    Rotate { revoke: bool },
}

fn start(context: &Context, _: &mut Sockets) -> io::Result<Service> {
    let api = Api {
        guard: ApiGuard::new(context),
        node: context.node.clone(),
        table: KeyTable(context.tables.clone()),
        outside: context.outside(),
    };
    let routes = Router::new()
        .route(MESH_PATH, get(answer).merge(post(answer)))
        .route(IDENTITIES_PATH, post(answer))
        .route(ACME_SECRETS_PATH, post(answer));
    Ok(Service::new(routes.with_state(api)))
}

async fn answer(State(api): State<Api>, request: Request) -> Response {
    json_response(match request.uri().path() {
        IDENTITIES_PATH => api.issue(request).await,
        ACME_SECRETS_PATH => api.acme_secret(request).await,
        _ if request.method() == Method::POST => api.change(request).await,
        _ => api.status(request).await,
    })
}

impl Api {
    async fn status(&self, request: Request) -> Result<Value, ObjectError> {
        self.guard.admit_reader(request, ROOT_KEY).await?;
        self.update(&|authority, now| Ok(describe(authority, now))).await
    }

    async fn change(&self, request: Request) -> Result<Value, ObjectError> {
        let revoke = match decode(&self.guard.admit_root(request).await?)? {
            Change::Init { trust_domain } => {
                return self.update(&|authority, now| init(authority, &trust_domain, now)).await;
            }
            Change::Rotate { revoke } => revoke,
        };
        let rotate =
            |own: &mut Authority, now| own.rotate(now, revoke).map(|()| describe(own, now));
        let status = self.update(&rotate).await?;
        let notice = PutRequest { key: ROOT_KEY.into(), ..PutRequest::default() };
        Embedded::new(self.node.clone()).put(notice).await.map_err(|error| {
            let why = format!(
                "the root is rotated, but proxies may learn of it only when they renew: {error}"
            );
            ObjectError::new(StatusCode::GATEWAY_TIMEOUT, why)
        })?;
        Ok(status)
    }

    async fn issue(&self, request: Request) -> Result<Value, ObjectError> {
        let (who, body) = self.guard.identify(request).await?;
        let sender = self.node.on_behalf_of(who);
        sender.authorize(permitted(Access::Read, KeyRange::one(ROOT_KEY))).await?;
        let body = to_bytes(body, MAX_REQUEST_BYTES).await.map_err(invalid)?;
        let IdentityRequest { service, public_key, ttl_seconds } = decode(&body)?;
        names::parse(&service).map_err(invalid)?;
        let may_register = || permitted(Access::Write, synod_registry::keys::of_service(&service));
        sender.authorize(may_register()).await?;
        if !IDENTITY_TTL_SECONDS.contains(&ttl_seconds) {
            return Err(invalid("an identity is valid for 5 seconds to 24 hours"));
        }
        let key = match <[u8; 65]>::try_from(STANDARD.decode(public_key).unwrap_or_default()) {
            Ok(point @ [4, ..]) => PublicKey(point),
            _ => return Err(invalid("the key must be an uncompressed point of P-256, in Base64")),
        };
        let has_teams = self.table.0.has_format(FormatVersion::V6).await;
        let team = teams::owner(service.as_bytes()).filter(|_| has_teams);
        let issue = |authority: &mut Authority, now: u64| -> Result<Value, ObjectError> {
            team.map_or(Ok(()), |team| authority.reserve_team(team, now, ttl_seconds))?;
            Ok(json!(authority.issue(&service, &key, now, ttl_seconds)?))
        };
        let identity = self.update(&issue).await?;
        // The team may have been deleted, and its name taken again, before the reservation was stored.
        if team.is_some() {
            sender.authorize(may_register()).await?;
        }
        Ok(identity)
    }

    async fn acme_secret(&self, request: Request) -> Result<Value, ObjectError> {
        let needs = permitted(Access::Write, KeyRange::prefix(ACME_PREFIX));
        let mut secret: AcmeSecret = decode(&self.guard.admit(request, needs).await?)?;
        if secret.name.len() > MAX_NAME_BYTES {
            return Err(invalid(format!("the name exceeds {MAX_NAME_BYTES} bytes")));
        }
        // Gateways of every release read their account before they contact the CA.
        if secret.name.starts_with("@account/") {
            self.outside.admit().await?;
        }
        // The table's partition knows this prefix: it replaces such a row on a full disk too.
        let row = format!("acme/{}", secret.name);
        let found = self.table.get(&row).await?;
        match secret.value.take() {
            Some(value) => {
                self.table.swap(&row, found, value).await?.then_some(()).ok_or_else(contended)?
            }
            None => secret.value = found.map(|value| String::from_utf8_lossy(&value).into_owned()),
        }
        Ok(json!(secret))
    }

    /// Returns the result of `work` only when its changes are stored.
    async fn update(
        &self,
        work: &(dyn Fn(&mut Authority, u64) -> Result<Value, ObjectError> + Sync),
    ) -> Result<Value, ObjectError> {
        for _ in 0..MAX_ATTEMPTS {
            let found = self.table.get(AUTHORITY_ROW).await?;
            let before = decode_authority(found.as_deref())?;
            let mut after = before.clone();
            let result = work(&mut after, self.node.clock().now_ms() / 1000)?;
            if after == before
                || self.table.swap(AUTHORITY_ROW, found, json!(after).to_string()).await?
            {
                return Ok(result);
            }
        }
        Err(contended())
    }
}

/// How long a mesh identity with this team's prefix may still be valid. `None` if none is.
pub(crate) async fn validity_of_identities(
    tables: &synod_tables::Router,
    team: &str,
    now_ms: u64,
) -> Result<Option<Duration>, ObjectError> {
    let found = KeyTable(tables.clone()).get(AUTHORITY_ROW).await?;
    Ok(decode_authority(found.as_deref())?.validity_of_team(team, now_ms / 1000))
}

fn decode_authority(row: Option<&[u8]>) -> Result<Authority, ObjectError> {
    let decoded = row.map_or_else(|| Ok(Authority::default()), serde_json::from_slice);
    decoded.map_err(|_| ObjectError::conflict("the stored roots are corrupt"))
}

fn init(authority: &mut Authority, trust_domain: &str, now: u64) -> Result<Value, ObjectError> {
    if authority.roots.signing().is_none() {
        authority.trust_domain = names::parse(trust_domain).map_err(invalid)?;
        authority.rotate(now, false)?;
    } else if authority.trust_domain != trust_domain {
        let why = format!("the mesh already has the trust domain {}", authority.trust_domain);
        return Err(ObjectError::conflict(why));
    }
    Ok(describe(authority, now))
}

fn describe(Authority { trust_domain, roots, .. }: &Authority, now: u64) -> Value {
    let described = roots.trusted(now).map(|root| {
        let retires_ms = (Some(root) != roots.signing()).then_some(root.needed_until * 1000);
        json!({
            "number": root.number, "created_ms": root.created_at * 1000, "retires_ms": retires_ms,
            "certificate": root.certificate,
        })
    });
    json!({ "trust_domain": trust_domain, "roots": Value::from_iter(described) })
}

fn permitted(access: Access, range: KeyRange) -> AuthQuestion {
    AuthQuestion::IsPermitted(Permission { access, range })
}

fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, ObjectError> {
    serde_json::from_slice(body).map_err(invalid)
}

fn invalid(why: impl ToString) -> ObjectError {
    ObjectError::new(StatusCode::BAD_REQUEST, why.to_string())
}

fn contended() -> ObjectError {
    ObjectError::new(StatusCode::SERVICE_UNAVAILABLE, "another request changed it; try again")
}

const AUTHORITY_ROW: &str = "mesh";
const MAX_ATTEMPTS: usize = 10;
const MAX_NAME_BYTES: usize = 512;
const MAX_REQUEST_BYTES: usize = 16 * 1024;
