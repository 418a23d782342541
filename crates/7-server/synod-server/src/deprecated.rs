//! Released names that have been replaced.

use crate::{DiscoveryAddresses, ExtraOptions, ReadyInfo, ServerError, ServerOptions, run_with};

/// [`run_with`] with the default [`ExtraOptions`].
#[deprecated(note = "use `run_with`")]
pub fn run_and_tell(
    options: ServerOptions,
    ready: impl FnOnce(ReadyInfo, DiscoveryAddresses),
) -> Result<(), ServerError> {
    run_with(options, ExtraOptions::default(), ready)
}
