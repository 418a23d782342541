//! Creates and registers a metric in one step.

use prometheus_client::registry::{Metric, Registry};

/// Extends [`Registry`].
pub trait AddMetric {
    /// Registers a metric that starts at zero, and returns the handle that updates it.
    fn add<M: Metric + Clone + Default>(&mut self, name: &str, help: &str) -> M;
}

impl AddMetric for Registry {
    fn add<M: Metric + Clone + Default>(&mut self, name: &str, help: &str) -> M {
        let metric = M::default();
        self.register(name, help, metric.clone());
        metric
    }
}
