//! Records the node's format in its data directory. That is rare enough for the loop to wait for the disk.

use synod_base::{FormatVersion, NodeId};

use super::NodeLoop;
use crate::data_folder::Identity;
use crate::error::ServerError;

impl NodeLoop {
    pub(super) fn store_format(&mut self, format: FormatVersion) {
        match Identity::change_format(&self.data, |old| old.max(format)) {
            Ok(format) => {
                tracing::info!("the data directory has format {format}; older releases refuse it");
                self.directories.on_format_stored(format);
                self.node.on_format_stored(format);
            }
            Err(error) => tracing::error!("cannot finish the upgrade: {error}"),
        }
    }

    pub(super) fn on_older_peer(&mut self, peer: NodeId) {
        if let Err(error) = self.take_older_format(peer) {
            tracing::error!("cannot take the format of the other initial members: {error}");
        }
    }

    fn take_older_format(&mut self, peer: NodeId) -> Result<(), ServerError> {
        if self.node.on_older_peer(peer)? {
            let format = Identity::change_format(&self.data, |_| FormatVersion::V4)?;
            self.directories.on_format_stored(format);
            tracing::warn!(
                "the other initial members have format {format}, so this one uses it too"
            );
        }
        Ok(())
    }
}
