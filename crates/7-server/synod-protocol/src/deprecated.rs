//! Released methods that have been replaced.

use crate::{Context, Service};

impl Service {
    /// Adds a loop with the name `plugin`.
    #[deprecated(note = "use `with_loop`, which names the task")]
    #[must_use]
    pub fn with_background(
        self,
        context: &Context,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> Self {
        self.with_loop(context, "plugin", task)
    }

    /// Adds a task with the name `plugin`.
    #[deprecated(note = "use `with_named_task`")]
    #[must_use]
    pub fn with_task(self, task: impl Future<Output = ()> + Send + 'static) -> Self {
        self.with_named_task("plugin", task)
    }
}
