//! Rules and roles, through the command line.

use std::ops::Range;

use super::target::text;
use super::{Result, Target, Workload};

/// Commands in which `NAME` stands for the key of a write.
pub struct Collection {
    create: &'static str,
    list: &'static str,
    /// The field of a listed object that has the name.
    field: &'static str,
    delete: &'static str,
}

pub const ALERT_RULES: Collection = Collection {
    create: "alerts rules create process_resident_memory_bytes over 900G --name NAME",
    list: "alerts rules list --json",
    field: "name",
    delete: "alerts rules delete NAME",
};

pub const MESH_RULES: Collection = Collection {
    create: "mesh allow NAME api",
    list: "mesh rules list --json",
    field: "caller",
    delete: "mesh rules delete NAME api",
};

pub const ROLES: Collection = Collection {
    create: "roles create NAME",
    list: "roles list --json",
    field: "name",
    delete: "roles delete NAME",
};

impl Workload for Collection {
    fn write(&mut self, to: &Target, number: usize) -> Result<()> {
        to.address.try_cli(&self.create.replace("NAME", &to.key(number))).map(drop)
    }

    fn read(&self, from: &Target, _: Range<usize>) -> Result<Vec<usize>> {
        Ok(from.numbers_in(&from.address.try_objects(self.list)?, self.field))
    }

    fn delete(&mut self, from: &Target, numbers: Range<usize>) -> Result<()> {
        for object in from.select(from.address.try_objects(self.list)?, self.field, &numbers) {
            from.address.try_cli(&self.delete.replace("NAME", text(&object, self.field)))?;
        }
        Ok(())
    }
}
