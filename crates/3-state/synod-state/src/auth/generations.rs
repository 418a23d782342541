//! Generations tell apart the users who have had one name, so that a certificate ends with its user.
//!
//! The cluster counts deletions of users, and a user's generation is that count at its creation. So nothing
//! is kept of a deleted user, and a new password, which ends other credentials, changes no generation. Unlike
//! auth revisions, users' generations are the same after a restore.
//!
//! Generation 0 has no record. It is that of all users until the first deletion in format 6.

use std::collections::BTreeMap;

use synod_base::Wire;
use synod_storage::engine::{Space, WriteBatch};

use super::{Auth, AuthRevision, record};

#[derive(Clone, Debug, Default)]
pub(super) struct Generations {
    /// That of a user who is created now.
    pub next: u32,
    /// Without the users of generation 0.
    pub of_users: BTreeMap<String, u32>,
}

impl Auth {
    /// The generation of this user, or the one that it would get if it were created now.
    #[must_use]
    pub fn generation(&self, name: &str) -> u32 {
        match self.user(name) {
            Some(_) => self.generations.of_users.get(name).copied().unwrap_or(0),
            None => self.generations.next,
        }
    }

    /// The generation of a user who is created now.
    #[must_use]
    pub fn next_generation(&self) -> u32 {
        self.generations.next
    }

    /// Whether a login was made with the certificate of another user who has had this name.
    #[must_use]
    pub fn is_of_other_generation(&self, name: &str, proved_at: AuthRevision) -> bool {
        proved_at.generation().is_some_and(|proved| proved != self.generation(name))
    }

    /// Sets a user's generation, which a restore must keep.
    pub fn set_generation(&mut self, name: &str, generation: u32, batch: &mut WriteBatch) {
        if generation > 0 {
            self.generations.of_users.insert(name.to_owned(), generation);
            batch.put(Space::Meta, record::generation_key(name), generation.to_bytes());
        } else if self.generations.of_users.remove(name).is_some() {
            batch.delete(Space::Meta, record::generation_key(name));
        }
    }

    /// Sets the generation of new users. It never decreases.
    pub fn raise_next_generation(&mut self, next: u32, batch: &mut WriteBatch) {
        if next > self.generations.next {
            self.generations.next = next;
            batch.put(Space::Meta, record::next_generation_key(), next.to_bytes());
        }
    }
}
