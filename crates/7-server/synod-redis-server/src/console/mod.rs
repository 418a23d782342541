//! The console's pages of Redis keys. They work on nodes without a Redis port too.

mod key;
mod keys;
mod viewer;

use std::sync::Arc;

use synod_console::Section;
use synod_protocol::Context;
use synod_redis::Inspector;

pub(crate) fn register(context: &Context, inspector: Arc<Inspector>) {
    context.extensions().insert(inspector);
    Section::new("Redis", keys::PATH, keys::list)
        .position(65)
        .summary(keys::summary)
        .page(key::PATH, key::show)
        .page(key::DOWNLOAD, key::download)
        .for_all_users()
        .register(context);
}
