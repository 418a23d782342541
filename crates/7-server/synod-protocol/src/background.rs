//! Runs the protocols' background tasks on the server's background thread.

use futures_util::future::BoxFuture;

use crate::{Context, Service};

impl Service {
    /// Adds a task that runs off the event loop's thread, and is dropped when the server stops. All such
    /// tasks share one thread, so blocking work belongs in `spawn_blocking`.
    #[must_use]
    pub fn with_background(
        self,
        context: &Context,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> Self {
        self.with_boxed_background(context, Box::pin(task))
    }

    fn with_boxed_background(self, context: &Context, task: BoxFuture<'static, ()>) -> Self {
        let (runtime, mut stop) =
            (context.port_options.dispatcher.background(), context.stop.clone());
        let until_stopped = async move {
            tokio::select! {
                () = task => {}
                _ = stop.wait_for(|stop| *stop) => {}
            }
        };
        self.with_task(async move { drop(runtime.spawn(until_stopped).await) })
    }
}
