//! Shares one response among the identical queries that a change wakes. Large responses are built off the
//! node's thread.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use synod_api::consul::services::Agent;
use synod_api::consul::{ApiError, Reply};
use synod_base::{Revision, lock};
use tokio::sync::{OnceCell, Semaphore};

use super::call::Call;

type Answer = Result<Reply, ApiError>;

/// It has only answers that are the same for all who may see them, so no filtered lists.
pub(super) struct ResponseCache {
    kept: Mutex<Entries>,
    /// One at a time: the store needs the other threads.
    beside: Arc<Semaphore>,
}

#[derive(Default)]
struct Entries {
    by_question: HashMap<String, Arc<Shared>>,
    /// Of all that were made since it was last emptied.
    bytes: usize,
}

struct Shared {
    index: Revision,
    agent: Arc<Agent>,
    reply: OnceCell<Reply>,
}

impl ResponseCache {
    pub(super) fn new() -> Self {
        ResponseCache { kept: Mutex::default(), beside: Arc::new(Semaphore::new(1)) }
    }

    /// The answer to this call, of this index or newer.
    pub(super) async fn shared(
        &self,
        call: &Call,
        index: Revision,
        make: impl Future<Output = Answer>,
    ) -> Answer {
        let shared = lock(&self.kept).place(call, index);
        let counted = || async {
            let reply = make.await?;
            lock(&self.kept).bytes += reply.body.len();
            Ok(reply)
        };
        shared.reply.get_or_try_init(counted).await.cloned()
    }

    /// Makes an answer, here if it has about so few bytes that this holds up nobody.
    pub(super) async fn make(
        &self,
        bytes: usize,
        make: impl FnOnce() -> Answer + Send + 'static,
    ) -> Answer {
        if bytes <= SMALL_BYTES {
            return make();
        }
        let turn = self.beside.clone().acquire_owned().await;
        let made = synod_net::blocking::run_for_client(move || {
            let _turn = turn;
            make()
        });
        made.await.map_err(|error| ApiError::new(500, error.to_string()))?
    }
}

impl Entries {
    fn place(&mut self, call: &Call, index: Revision) -> Arc<Shared> {
        let question = format!("{} {}", call.uri.path(), call.query.cache_key());
        let holds = |one: &&Arc<Shared>| one.index == index && Arc::ptr_eq(&one.agent, &call.agent);
        if let Some(shared) = self.by_question.get(&question).filter(holds) {
            return shared.clone();
        }
        if self.bytes > MAX_KEPT_BYTES {
            *self = Entries::default();
        }
        self.bytes += question.len() + 2 * size_of::<Shared>();
        let shared = Arc::new(Shared { index, agent: call.agent.clone(), reply: OnceCell::new() });
        self.by_question.insert(question, shared.clone());
        shared
    }
}

const SMALL_BYTES: usize = 64 * 1024;
const MAX_KEPT_BYTES: usize = 16 << 20;
