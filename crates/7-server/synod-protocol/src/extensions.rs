//! The state that the protocols of one server share, by type.

use std::any::type_name;
use std::io;
use std::sync::{Arc, Mutex};

use axum::http;
use synod_base::lock;

/// Holds at most one value of each type. Clones share the values.
#[derive(Clone, Default)]
pub struct Extensions(Arc<Mutex<http::Extensions>>);

impl Extensions {
    /// Adds a value, or replaces the one of the same type.
    pub fn insert<T: Clone + Send + Sync + 'static>(&self, value: T) {
        lock(&self.0).insert(value);
    }

    /// A clone of the value. Fails if nothing has inserted one yet.
    pub fn get<T: Clone + Send + Sync + 'static>(&self) -> io::Result<T> {
        let missing = || io::Error::other(format!("no protocol provides {}", type_name::<T>()));
        lock(&self.0).get().cloned().ok_or_else(missing)
    }

    /// Appends to the value of type `Vec<T>`, which starts empty.
    pub fn push<T: Clone + Send + Sync + 'static>(&self, item: T) {
        lock(&self.0).get_or_insert_default::<Vec<T>>().push(item);
    }
}
