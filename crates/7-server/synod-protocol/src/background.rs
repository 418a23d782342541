//! Adds tasks to a service. Each has a name, and stops the node if it panics.

use futures_util::future::BoxFuture;
use synod_client::background::essential;

use crate::{Context, Service};

impl Service {
    /// Adds a task that runs off the event loop's thread, and is dropped when the server stops. All such
    /// tasks share one thread, so blocking work belongs in `spawn_blocking`. It reports its attempts
    /// through a [`LoopStatus`](synod_client::background::LoopStatus).
    ///
    /// On a restored copy of a cluster, the task starts only after `synod promote`.
    #[must_use]
    pub fn with_loop(
        self,
        context: &Context,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> Self {
        let (gate, task) = (context.outside(), Box::pin(task));
        self.with_internal_loop(context, name, async move {
            gate.opened().await;
            task.await;
        })
    }

    /// Like [`with_loop`](Self::with_loop), for a task that has no effect outside the cluster. It also runs
    /// on a restored copy.
    #[must_use]
    pub fn with_internal_loop(
        self,
        context: &Context,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> Self {
        self.with_boxed_loop(context, name, Box::pin(task))
    }

    /// Adds a task on the event loop's thread, such as an accept loop. It must end soon after
    /// [`Context::stop`] becomes true.
    #[must_use]
    pub fn with_named_task(
        mut self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> Self {
        self.tasks.push(Box::pin(essential(name, task)));
        self
    }

    fn with_boxed_loop(
        self,
        context: &Context,
        name: &'static str,
        task: BoxFuture<'static, ()>,
    ) -> Self {
        let (runtime, mut stop) =
            (context.port_options.dispatcher.background(), context.stop.clone());
        let until_stopped = async move {
            tokio::select! {
                // Otherwise the loop could report what has already stopped as a failure.
                biased;
                _ = stop.wait_for(|stop| *stop) => {}
                () = essential(name, task) => {}
            }
        };
        // The supervisor already knows of a panic.
        self.with_named_task(name, async move { drop(runtime.spawn(until_stopped).await) })
    }
}
