//! Lists, creates and deletes ACLs, and reports the operations that a client may use.

use std::collections::BTreeSet;

use synod_kafka_wire::messages::*;
use synod_kafka_wire::{ErrorCode, KafkaError};

use super::code_and_message;
use crate::acl::{Acl, CLUSTER_NAME, check_filter};
use crate::host::{Access, Resource, Users};
use crate::session::Session;

impl Session<'_> {
    /// For a client that has this right on the cluster.
    pub(super) fn users(&self, access: Access) -> Result<&dyn Users, KafkaError> {
        self.check_cluster(access)?;
        let why = "users can be managed only through a node's ports";
        self.host.users().ok_or_else(|| ErrorCode::SECURITY_DISABLED.because(why))
    }

    pub async fn describe_acls(&self, filter: DescribeAclsRequest) -> DescribeAclsResponse {
        let list = async {
            let users = self.users(Access::Describe)?;
            check_filter(&filter)?;
            users.acls().await
        };
        let all = list.await;
        let (error, error_message) = code_and_message(&all);
        let found = Vec::from_iter(all.iter().flatten().filter(|acl| acl.matches(&filter)));
        let by_resource = found.chunk_by(|a, b| {
            (a.resource, &a.name, a.is_prefix) == (b.resource, &b.name, b.is_prefix)
        });
        let resources = Vec::from_iter(by_resource.map(|acls| ResourceAcls {
            resource_type: acls[0].resource as i8,
            name: acls[0].name.clone(),
            pattern_type: acls[0].pattern_type(),
            acls: acls.iter().map(|acl| acl.entry()).collect(),
        }));
        DescribeAclsResponse { error, error_message, resources, ..Default::default() }
    }

    /// If one ACL is refused, all are: a wide ALLOW without the DENY that came with it would grant too much.
    pub async fn create_acls(&self, request: CreateAclsRequest) -> CreateAclsResponse {
        let acls = Vec::from_iter(request.acls.into_iter().map(Acl::new));
        let mut users = self.users(Access::Alter).and_then(|users| {
            check_count(acls.len())?;
            match acls.iter().find_map(|acl| acl.as_ref().err()) {
                Some(KafkaError { code, message }) => {
                    Err(code.because(format!("no ACL of this request was created: {message}")))
                }
                None => Ok(users),
            }
        });
        if let Ok(own) = users {
            users = own.catch_up().await.map(|()| own);
        }
        let mut response = CreateAclsResponse::default();
        for acl in acls {
            let result = async { users.clone()?.grant(acl?).await }.await;
            let (error, error_message) = code_and_message(&result);
            if error.is_retriable() {
                // Each further one would wait for its own timeout.
                users = result.and(users);
            }
            response.results.push(CreatedAcl { error, error_message });
        }
        response
    }

    pub async fn delete_acls(&self, request: DeleteAclsRequest) -> DeleteAclsResponse {
        let list = async {
            let users = self.users(Access::Alter)?;
            check_count(request.filters.len())?;
            Ok::<_, KafkaError>((users, users.acls().await?))
        };
        let (mut listed, mut response) = (list.await, DeleteAclsResponse::default());
        for filter in &request.filters {
            let result = match &mut listed {
                Ok((users, remaining)) => delete(*users, remaining, filter).await,
                Err(error) => Err(error.clone()),
            };
            let (error, error_message) = code_and_message(&result);
            if error.is_retriable() {
                listed = result.clone().and(listed);
            }
            let acls = result.unwrap_or_default();
            response.results.push(DeletedAcls { error, error_message, acls });
        }
        response
    }

    /// One bit for each operation, or Kafka's value for "not asked".
    pub(super) fn operations(&self, is_asked: bool, resource: Resource, name: &str) -> i32 {
        let is_permitted = |access: &&Access| self.host.is_permitted(resource, name, **access);
        let bits = resource.operations().iter().filter(is_permitted).map(|own| 1 << *own as i32);
        if is_asked { bits.sum() } else { i32::MIN }
    }

    /// As in Kafka, a client that may not describe the cluster is told none.
    pub(super) fn cluster_operations(&self, is_asked: bool) -> i32 {
        match is_asked && !self.may_describe(Resource::Cluster, CLUSTER_NAME) {
            true => 0,
            false => self.operations(is_asked, Resource::Cluster, CLUSTER_NAME),
        }
    }
}

/// An ACL is reported for the first filter that matches it.
async fn delete(
    users: &dyn Users,
    remaining: &mut BTreeSet<Acl>,
    filter: &DescribeAclsRequest,
) -> Result<Vec<DeletedAcl>, KafkaError> {
    check_filter(filter)?;
    // A request may compare many filters with many ACLs.
    tokio::task::yield_now().await;
    let found = Vec::from_iter(remaining.iter().filter(|acl| acl.matches(filter)).cloned());
    let (mut deleted, mut refusal) = (Vec::new(), None);
    for acl in found {
        match users.revoke(acl.clone()).await {
            Ok(()) => drop(remaining.take(&acl)),
            Err(error) if error.code.is_retriable() => return Err(error),
            Err(error) => refusal = Some(error),
        }
        let AclEntry { principal, host, operation, permission_type } = acl.entry();
        deleted.push(DeletedAcl {
            resource_type: acl.resource as i8,
            pattern_type: acl.pattern_type(),
            name: acl.name,
            principal,
            host,
            operation,
            permission_type,
            ..Default::default()
        });
    }
    // Not every client checks the errors of single ACLs, so the filter fails.
    refusal.map_or(Ok(deleted), Err)
}

pub(super) fn check_count(count: usize) -> Result<(), KafkaError> {
    let refuse = |code: ErrorCode| code.because(format!("more than {MAX_CHANGES} changes"));
    ErrorCode::POLICY_VIOLATION.unless(count <= MAX_CHANGES).map_err(refuse)
}

/// In one request, as in Kafka.
const MAX_CHANGES: usize = 10_000;
