//! Finds the properties that have no effect in Synod, so that they can be reported at submission.

use super::Properties;

pub use super::table::{Support, support_of};

#[doc(hidden)]
pub use crate::deprecated::streaming_properties_known::*;

/// The properties that Synod does not interpret, ascending.
pub fn not_interpreted(properties: &Properties) -> Vec<&str> {
    properties
        .iter()
        .map(|(name, _)| name)
        .filter(|name| support_of(name) == Support::Unknown)
        .collect()
}

/// The properties that are understood and change nothing, ascending; without those that ask for what
/// is done in any case.
pub fn without_effect(properties: &Properties) -> Vec<&str> {
    let asks_for_more = |name: &str| match name {
        "mapreduce.fileoutputcommitter.marksuccessfuljobs" => !properties.flag(name, true),
        _ => support_of(name) == Support::WithoutEffect,
    };
    properties.iter().map(|(name, _)| name).filter(|name| asks_for_more(name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_nobody_knows_is_named() {
        let mut properties = Properties::new();
        for name in ["mapred.reduce.tasks", "yarn.app.x", "my.own", "mapreduce.job.nonsense"] {
            properties.set(name, "1");
        }
        assert_eq!(not_interpreted(&properties), ["mapreduce.job.nonsense", "my.own"]);
        assert_eq!(without_effect(&properties), ["yarn.app.x"]);
    }

    #[test]
    fn success_is_always_marked() {
        for (value, named) in [("true", 0), ("false", 1)] {
            let mut properties = Properties::new();
            properties.set("mapreduce.fileoutputcommitter.marksuccessfuljobs", value);
            assert_eq!(without_effect(&properties).len(), named);
        }
    }
}
