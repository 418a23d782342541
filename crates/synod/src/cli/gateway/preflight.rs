//! Compares a route file with the cluster before it is applied.

use synod::client::{Advice, Remote};
use synod::registry::{Catalog, Registry};
use synod_files::{Files, List};
use synod_routing::actions::passwords;
use synod_routing::compatibility::for_schema_0;
use synod_routing::route::Route;
use synod_routing::secrets::{PREFIX, Secrets};
use synod_routing::status::GatewayStatus;
use synod_routing::table::RouteTable;

use crate::cli::failure::Failure;

pub(super) async fn likely_mistake(
    kv: &Remote,
    text: &str,
    table: &RouteTable,
) -> Result<Option<String>, Failure> {
    if matches!(for_schema_0(text), Ok(Some(_)))
        && let Some(old) = GatewayStatus::list(kv).await?.iter().find(|one| one.schema == 0)
    {
        return Ok(Some(format!(
            "gateway {} needs an upgrade, and would answer 503 for the routes with newer keys",
            old.name
        )));
    }
    let (services, files) = (Registry::new(kv).view().await?, Files::new(kv.clone()));
    let mut secrets = None;
    if table.routes().iter().any(|route| route.secrets().next().is_some()) {
        secrets = match Secrets::mirror(kv).await {
            // The author of the routes need not be allowed to read all of them.
            Err(error) if error.advice() == Advice::Fix => None,
            opened => Some(opened?),
        };
    }
    for route in table.routes() {
        let problem = services.read(|catalog| missing_instance(route, catalog));
        let problem = problem.or_else(|| secrets.as_ref()?.read(|all| unusable_secret(route, all)));
        if let Some(problem) = problem.or(missing_file(route, &files).await) {
            return Ok(Some(format!("route {:?}: {problem}", route.name)));
        }
    }
    Ok(table.routes().is_empty().then(|| "the file has no routes".into()))
}

fn missing_instance(route: &Route, catalog: &Catalog) -> Option<String> {
    let all =
        route.targets.iter().chain(route.forward_auth.iter().flat_map(|own| &own.route.targets));
    let target = all.filter(|own| own.weight > 0 && own.addresses.is_empty()).find(|target| {
        let service = catalog.service(&target.service);
        !service.instances.values().any(|record| target.selects(&record.instance))
    })?;
    Some(format!("no instance of {target} is registered"))
}

fn unusable_secret(route: &Route, secrets: &Secrets) -> Option<String> {
    if let Some(name) = route.secrets().find(|name| secrets.get(name).is_none()) {
        return Some(format!(
            "a secret is missing: store it with `synod put {PREFIX}{name} - < FILE`"
        ));
    }
    let name = &route.basic_auth.as_ref()?.users;
    let is_valid =
        passwords::entries(&secrets.get(name)?).all(|(_, hash)| passwords::is_supported(hash));
    (!is_valid).then(|| format!("{PREFIX}{name} {}", passwords::UNSUPPORTED))
}

async fn missing_file(route: &Route, files: &Files) -> Option<String> {
    let pages = route.error_pages.iter().filter_map(|page| Some(page.file.clone()?.0));
    for path in pages.chain(route.files.as_ref().and_then(|own| own.fallback())) {
        if let Err(error) = files.stat(&path).await {
            return Some(error.to_string());
        }
    }
    let root = &route.files.as_ref()?.root.0;
    match files.list(List { limit: 1, ..List::below(root) }).await {
        Ok(page) => (page.files.is_empty() && page.next.is_none())
            .then(|| format!("synod://{root} has no files")),
        Err(error) => Some(format!("synod://{root}: {error}")),
    }
}
