//! Service discovery. A [`Registry`] registers instances, and a [`Catalog`] follows them.

pub use synod_registry::{
    Announcement, Catalog, Check, CheckResult, Instance, InstanceRecord, Probe, Prober, Registry,
    RegistryError, Router, RouterStatus, Routes, Service, Status, View,
};

#[doc(hidden)]
pub use synod_registry::{Listed, RouterNote, Verdict, keys};
