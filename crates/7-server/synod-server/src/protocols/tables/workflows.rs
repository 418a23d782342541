//! Authorizes and executes the calls for workflows, from both HTTP and the Rust SDK.

use synod_node::{Identity, RequestError};
use synod_tables::{TableError, Transaction};
use synod_tasks::workflows::{Call, Reply, WorkflowService};

use super::TableApi;

impl TableApi {
    /// The right on the queue covers the run's rows and tasks. The effects of a step need their usual rights.
    pub(super) async fn call_workflows(
        &self,
        who: Option<&Identity>,
        queue: &str,
        call: &Call,
        effects: &Transaction,
    ) -> Result<Result<Reply, TableError>, RequestError> {
        let service = match WorkflowService::new(&self.router.router, queue) {
            Ok(service) => service,
            Err(invalid) => return Ok(Err(invalid)),
        };
        if let Some(who) = who {
            self.node.on_behalf_of(who.clone()).authorize(call.needs(queue)).await?;
        }
        if let Err(invalid) = self.authorize_transaction(who, effects).await? {
            return Ok(Err(invalid));
        }
        Ok(Box::pin(service.execute(call, effects)).await)
    }
}
