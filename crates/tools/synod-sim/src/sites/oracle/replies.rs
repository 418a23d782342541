//! Checks the replies to commands, and applies their effects to the model.

use super::commands::{Command, Effect};
use super::model::{KEYS, Oracle, SiteModel};
use super::writes::{Write, Writes};

impl SiteModel {
    pub fn is_certain(&self, key: usize) -> bool {
        self.keys[key].uncertain() == 0
    }
}

impl Oracle {
    /// Whether the history of the key has room for the writes of two more commands.
    pub fn has_room(&self, key: usize) -> bool {
        self.keys[key].writes.len() + 4 <= Writes::BITS as usize
    }

    /// Whether the key certainly exists and has a deadline.
    pub fn has_deadline(&self, site: &SiteModel, key: usize) -> bool {
        let visible = self.keys[key].visible(site.keys[key].may_count, site.now_ms);
        site.is_certain(key) && visible.is_some_and(|key| key.deadline_ms != super::NEVER)
    }

    /// Whether the effect of the command is the same whichever uncertain writes count.
    pub fn can_predict(&self, site: &SiteModel, key: usize, command: Command) -> bool {
        let effect = |writes| self.predict(site, key, command, writes).1;
        site.keys[key].candidates().is_some_and(|mut all| {
            let first = all.next().map(effect);
            all.all(|writes| Some(effect(writes)) == first)
        })
    }

    /// The command is a read, a `DEL`, or one that [`Oracle::can_predict`].
    pub fn on_reply(&mut self, site: &mut SiteModel, key: usize, command: Command, reply: &str) {
        let Some(candidates) = site.keys[key].candidates() else {
            if matches!(command, Command::Delete) {
                site.keys[key].cancel(!0);
            }
            return self.count("replies_unchecked");
        };
        self.count(if site.is_certain(key) { "replies_exact" } else { "replies_uncertain" });
        let (mut in_some, mut in_all, mut found) = (0, !0, None);
        for writes in candidates {
            let (expected, effect) = self.predict(site, key, command, writes);
            if expected == reply {
                (in_some, in_all, found) = (in_some | writes, in_all & writes, Some(effect));
            }
        }
        let Some(effect) = found else { return self.report(site, key, command, reply) };
        let (history, known) = (&mut self.keys[key], &mut site.keys[key]);
        known.add(in_all);
        site.links.values_mut().for_each(|end| end.forgettable[key] &= !in_all);
        known.cancel(!in_some | effect.cancels);
        for (element, operation) in effect.writes {
            known.add(1 << history.writes.len());
            history.writes.push(Write { site: site.id, time_ms: site.now_ms, element, operation });
        }
    }

    fn predict(
        &self,
        site: &SiteModel,
        key: usize,
        command: Command,
        writes: Writes,
    ) -> (String, Effect) {
        command.predict(&self.keys[key], self.keys[key].visible(writes, site.now_ms).as_ref())
    }

    fn report(&mut self, site: &SiteModel, key: usize, command: Command, reply: &str) {
        let known = site.keys[key];
        let (expected, _) = self.predict(site, key, command, known.uncancelled());
        let [certain, uncertain] = [known.uncancelled(), known.uncertain()]
            .map(|set| Vec::from_iter(self.keys[key].iter(set)));
        let what = format!(
            "site {} at {}: {command:?} of {:?} gave `{reply}`, not `{expected}`; uncancelled: {certain:?}; \
             uncertain: {uncertain:?}",
            site.id, site.now_ms, KEYS[key]
        );
        self.require(false, "site-reply", || what);
    }
}
