//! Refuses to give a topic's name to another log while Kafka's clients use it.
//!
//! Those clients know a topic by its name. A consumer would continue at its position in the other log, and
//! skip records. Kafka's protocol cannot tell it so.

use std::sync::Weak;

use futures_util::future::BoxFuture;

use super::Router;
use crate::error::{TableError, ensure};
use crate::table::TOPIC_PREFIX;

/// Knows the Kafka clients of the whole cluster.
pub trait TopicClients: Send + Sync {
    /// Describes those that may have a position or a sequence number for the topic with this name.
    fn find<'a>(&'a self, topic: &'a str) -> BoxFuture<'a, Result<Vec<String>, TableError>>;
}

#[doc(hidden)]
impl Router {
    /// It applies to all clones. Only the first call has an effect.
    pub fn set_topic_clients(&self, clients: Weak<dyn TopicClients>) {
        self.topic_clients.get_or_init(|| clients);
    }

    /// Takes the name of any table.
    pub(super) async fn check_no_topic_clients(&self, table: &str) -> Result<(), TableError> {
        let (Some(topic), Some(clients)) =
            (table.strip_prefix(TOPIC_PREFIX), self.topic_clients.get())
        else {
            return Ok(());
        };
        let stopping = || TableError::Unavailable("this node is shutting down".into());
        let found = clients.upgrade().ok_or_else(stopping)?.find(topic).await?;
        ensure(found.is_empty(), || {
            format!(
                "Kafka clients use the name {topic}, and would keep their positions from another \
                 topic: {}; stop them, run this again, and then start them",
                found.join(", ")
            )
        })
    }
}
