//! Changes the registry with the caller's permissions. The local copy is used only to resolve IDs.

use std::sync::Arc;

use synod_api::consul::services::{
    AGENT, CatalogEntry, CatalogRemoval, CheckDefinition, CheckLocation, DefinedCheck, Heartbeat,
    NODES, ServiceDefinition, inherits_address, instance_on, is_consul_instance, node_of,
};
use synod_api::consul::{ApiError, CatalogWrite, ConsistencyMode, Reply, decode};
use synod_client::Embedded;
use synod_net::port::ClientIp;
use synod_registry::{Catalog, CheckResult, Instance, InstanceRecord, Registry, Status, keys};
use synod_state::auth::Access;

use super::Consul;
use super::call::Call;

type Done = Result<(), ApiError>;

impl Consul {
    pub(super) async fn edit(&self, call: &Call, edit: CatalogWrite) -> Result<Reply, ApiError> {
        let registry = Registry::new(&Embedded::new(call.node.clone()));
        let editor = Editor { consul: self, call, registry };
        // A heartbeat of a check that is known here need not wait for that.
        if !matches!(&edit, CatalogWrite::Report(id, _) if editor.check(AGENT, id).is_ok()) {
            self.catch_up_services(ConsistencyMode::Consistent).await?;
        }
        match &edit {
            CatalogWrite::Register => editor.register(&decode(&call.body)?).await,
            CatalogWrite::Deregister(id) => {
                editor.remove(&editor.instance(AGENT, id)?.instance).await
            }
            CatalogWrite::Maintenance(id) => {
                editor.maintain(&editor.instance(AGENT, id)?.instance).await
            }
            CatalogWrite::NodeMaintenance => editor.maintain(call.agent.node()).await,
            CatalogWrite::AddCheck => editor.add_check(&decode(&call.body)?).await,
            CatalogWrite::RemoveCheck(id) => editor.remove_check(&editor.check(AGENT, id)?).await,
            CatalogWrite::Report(id, status) => editor.report(id, *status).await,
            CatalogWrite::CatalogRegister => {
                Box::pin(editor.catalog_register(&decode(&call.body)?)).await
            }
            CatalogWrite::CatalogDeregister => {
                editor.catalog_deregister(&decode(&call.body)?).await
            }
        }?;
        Ok(match edit {
            CatalogWrite::CatalogRegister | CatalogWrite::CatalogDeregister => Reply::json(&true),
            _ => Reply::text(200, ""),
        })
    }
}

struct Editor<'a> {
    consul: &'a Consul,
    call: &'a Call,
    registry: Registry<Embedded>,
}

impl Editor<'_> {
    async fn register(&self, definition: &ServiceDefinition) -> Done {
        // Who names no address means that of its agent, which it takes to be on its own machine.
        let host = match self.call.caller {
            Some(ClientIp(address)) if !address.is_loopback() => address.to_string(),
            _ => self.call.agent.own_host().to_owned(),
        };
        let former = self.former(AGENT, definition);
        let replaces = self.call.query.flag("replace-existing-checks")?;
        let mut instance =
            definition.instance(AGENT, &host, former.as_ref().filter(|_| !replaces))?;
        let checks = definition.checks(self.consul.may_run_programs)?;
        checks.iter().for_each(|check| check.add_to(&mut instance));
        let write = Box::pin(self.replace(former, &instance));
        self.consul.unless_taken(self.call, &checks, &instance, write).await
    }

    /// An id that is registered under another name leaves its former service.
    async fn replace(&self, former: Option<Instance>, instance: &Instance) -> Done {
        instance.validate()?;
        if let Some(former) = former.filter(|former| former.service != instance.service) {
            self.call.may(Access::ReadWrite, keys::of_service(&instance.service)).await?;
            self.remove(&former).await?;
        }
        Ok(self.registry.register(instance).await?)
    }

    async fn remove(&self, instance: &Instance) -> Done {
        Ok(self.registry.deregister(&instance.service, &instance.id).await.map(drop)?)
    }

    async fn maintain(&self, instance: &Instance) -> Done {
        let (Instance { service, id, .. }, query) = (instance, &self.call.query);
        if query.text("enable").is_empty() {
            return Err(ApiError::bad_request("Missing value for enable"));
        }
        let enable = query.flag("enable")?;
        if service == NODES {
            self.amend(instance, |_| {}).await?;
        }
        Ok(match query.text("reason") {
            _ if !enable => self.registry.resume(service, id).await,
            "" => self.registry.drain(service, id, "maintenance").await,
            reason => self.registry.drain(service, id, reason).await,
        }?)
    }

    async fn add_check(&self, definition: &CheckDefinition) -> Done {
        let check = definition.for_agent(self.consul.may_run_programs)?;
        let owner = self.owner(self.call.agent.node(), &check)?;
        let write = Box::pin(self.amend(&owner, |owner| check.add_to(owner)));
        self.consul.unless_taken(self.call, std::slice::from_ref(&check), &owner, write).await
    }

    async fn remove_check(&self, place: &CheckLocation) -> Done {
        let remove = |owner: &mut Instance| place.remove_from(owner);
        Ok(self.registry.amend(&place.service, &place.id, None, remove).await?)
    }

    async fn report(&self, id: &str, status: Option<Status>) -> Done {
        let verdict = match status {
            Some(status) => CheckResult::new(status, self.call.query.text("note")),
            None => decode::<Heartbeat>(&self.call.body)?.result()?,
        };
        let CheckLocation { service, id, check } = self.check(AGENT, id)?;
        Ok(self.registry.report(&service, &id, &check, &verdict).await?)
    }

    /// All of it is looked at before any is written, and an instance never shows without its checks.
    async fn catalog_register(&self, entry: &CatalogEntry) -> Done {
        entry.validate(self.call.agent.datacenter())?;
        let known = self.look(|all| Some(all.instance(NODES, &entry.node)?.instance.clone()));
        let node = match &known {
            _ if entry.node == AGENT => self.call.agent.node().clone(),
            Some(known) if entry.skip_node_update => known.clone(),
            known => entry.node(known.as_ref()),
        };
        let service = entry.service.as_ref();
        let former = service.and_then(|service| self.former(&node.id, service));
        let new = service.map(|service| service.instance(&node.id, &node.host, former.as_ref()));
        let (mut new, mut own_checks, mut other_checks) = (new.transpose()?, vec![], vec![]);
        for check in entry.checks()? {
            if let Some(new) = &mut new
                && service.is_some_and(|service| service.id() == check.service_id)
            {
                check.add_to(new);
                own_checks.push(check);
            } else {
                let mut owner = self.owner(&node, &check)?;
                check.add_to(&mut owner);
                owner.validate()?;
                self.consul.check_teams_of_ids(std::slice::from_ref(&check), &owner)?;
                other_checks.push((owner, check));
            }
        }
        if let Some(new) = &new {
            new.validate()?;
            self.consul.check_teams_of_ids(&own_checks, new)?;
        }

        if node.id != AGENT && known.as_ref() != Some(&node) {
            node.validate()?;
            if known.is_some_and(|known| known.host != node.host) {
                self.move_instances(&node).await?;
            }
            self.amend(&node, |node| *node = entry.node(Some(node))).await?;
        }
        for (owner, check) in &other_checks {
            self.amend(owner, |owner| check.add_to(owner)).await?;
            self.report_result(owner, check).await?;
        }
        let Some(new) = new else { return Ok(()) };
        self.replace(former, &new).await?;
        for check in &own_checks {
            self.report_result(&new, check).await?;
        }
        Ok(())
    }

    /// Those without an address of their own go where their node goes.
    async fn move_instances(&self, node: &Instance) -> Done {
        for listed in self.instances_on(&node.id) {
            if inherits_address(&listed.instance) {
                self.amend(&listed.instance, |moved| moved.host.clone_from(&node.host)).await?;
            }
        }
        Ok(())
    }

    async fn report_result(&self, owner: &Instance, defined: &DefinedCheck) -> Done {
        Ok(self
            .registry
            .report(&owner.service, &owner.id, &defined.check.id, &defined.result)
            .await?)
    }

    /// What is not there is as good as removed.
    async fn catalog_deregister(&self, removal: &CatalogRemoval) -> Done {
        removal.validate(self.call.agent.datacenter())?;
        let CatalogRemoval { node, service_id, check_id, .. } = removal;
        if !service_id.is_empty() {
            return match self.instance(node, service_id) {
                Err(ApiError { status: 404, .. }) => Ok(()),
                found => self.remove(&found?.instance).await,
            };
        }
        if !check_id.is_empty() {
            let Ok(place) = self.check(node, check_id) else { return Ok(()) };
            return self.remove_check(&place).await;
        }
        if node == AGENT {
            return Err(ApiError::bad_request(
                "That node represents the whole cluster and cannot be deregistered; specify a \
                 ServiceID",
            ));
        }
        for listed in self.instances_on(node) {
            self.remove(&listed.instance).await?;
        }
        Ok(self.registry.deregister(NODES, node).await.map(drop)?)
    }

    /// A node that is not there is made.
    async fn amend(&self, instance: &Instance, amend: impl Fn(&mut Instance)) -> Done {
        let absent = (instance.service == NODES).then_some(instance);
        Ok(self.registry.amend(&instance.service, &instance.id, absent, amend).await?)
    }

    fn owner(&self, node: &Instance, check: &DefinedCheck) -> Result<Instance, ApiError> {
        match check.service_id.as_str() {
            "" => Ok(node.clone()),
            id => Ok(self.instance(&node.id, id)?.instance.clone()),
        }
    }

    fn former(&self, node: &str, definition: &ServiceDefinition) -> Option<Instance> {
        let found = self.instance(node, definition.id()).ok();
        found.map(|found| found.instance.clone()).filter(is_consul_instance)
    }

    fn instance(&self, node: &str, id: &str) -> Result<Arc<InstanceRecord>, ApiError> {
        self.look(|catalog| instance_on(catalog, node, id, &|name| self.consul.is_team(name)))
    }

    fn instances_on(&self, node: &str) -> Vec<Arc<InstanceRecord>> {
        let is_there = |one: &Instance| one.service != NODES && node_of(one) == node;
        self.look(|all| all.instances().filter(|one| is_there(&one.instance)).cloned().collect())
    }

    fn check(&self, node: &str, id: &str) -> Result<CheckLocation, ApiError> {
        self.consul.find_check(node, id).ok_or_else(|| ApiError::unknown("check", id))
    }

    fn look<T>(&self, look: impl FnOnce(&Catalog) -> T) -> T {
        self.consul.directory.services.read(look)
    }
}
