//! Multipart uploads. Each part has its own ID and chunks, so completing an upload copies nothing.
//!
//! A part is stored under the ID of its upload, which the object inherits. Its ID becomes garbage in the step
//! that deletes this record.

use std::collections::BTreeMap;

use synod_base::wire;
use synod_request::files::{ContentId, FileError, FileInfo, Layout, MAX_PAGE_ENTRIES, Version};
use synod_request::objects::{
    Applied, Attributes, Contents, Expect, Multipart, Part, Properties, multipart_layout,
};
use synod_storage::engine::EngineError;

use super::Index;
use super::failure::{Failure, separate};
use super::machine::key;
use super::objects::Description;
use super::pieces::{Extent, key_in};
use crate::records::{Records, Section, end_of};

/// An open multipart upload.
pub(super) struct Session {
    pub multipart: Multipart,
    /// When it last got a part.
    active_ms: u64,
    /// Of its parts.
    pub size_bytes: u64,
}

pub(super) struct StoredPart {
    pub part: Part,
    layout: Layout,
}

wire!(struct Session { multipart, active_ms, size_bytes });
wire!(struct StoredPart { part, layout });

/// The paths of all sessions, by `active_ms` and ID.
pub(super) type Sessions = BTreeMap<(u64, ContentId), String>;

pub(super) fn load_sessions(records: &Records) -> Result<Sessions, EngineError> {
    let mut all = Sessions::new();
    records.scan(Section::Sessions, &[], None, |Session { multipart, active_ms, .. }| {
        all.insert((active_ms, multipart.upload.id), multipart.upload.path);
        true
    })?;
    Ok(all)
}

impl Index {
    pub(super) fn create_multipart(
        &mut self,
        path: String,
        properties: Properties,
        now_ms: u64,
    ) -> Result<ContentId, Failure> {
        if self.sessions.len() >= MAX_SESSIONS {
            let why = format!("{MAX_SESSIONS} multipart uploads are already open: abort some");
            return Err(FileError::QuotaExceeded(why).into());
        }
        self.keep_bucket_of(&path)?;
        let id = self.new_id();
        let multipart = Multipart { upload: Version { path, id }, created_ms: now_ms, properties };
        self.open_session(&Session { multipart, active_ms: now_ms, size_bytes: 0 });
        Ok(id)
    }

    pub(super) fn put_part(
        &mut self,
        upload: &Version,
        number: u32,
        contents: Contents,
        attributes: Attributes,
        new: Applied,
    ) -> Result<ContentId, Failure> {
        let (mut session, size_bytes) = (self.session(upload)?, contents.size_bytes());
        let (id, layout) = self.take_contents(&upload.path, contents, new.layout)?;
        self.close_session(&session)?;
        session.size_bytes -= self.discard_part(upload.id, number)?;
        session.size_bytes += size_bytes;
        session.active_ms = session.active_ms.max(new.time_ms);
        self.open_session(&session);
        self.record_arrival(upload.id);
        if layout.is_inline(size_bytes) {
            self.header.size_bytes += size_bytes;
        }
        let part = Part { number, id, size_bytes, modified_ms: new.time_ms, attributes };
        self.put_counted(
            Section::Parts,
            &key_in(upload.id, number.into()),
            &StoredPart { part, layout },
        );
        Ok(id)
    }

    /// The numbers of the chosen parts ascend.
    pub(super) fn complete(
        &mut self,
        upload: Version,
        chosen: &[(u32, ContentId)],
        attributes: Attributes,
        expect: &Expect,
        new: Applied,
    ) -> Result<FileInfo, Failure> {
        if let Some(file) = self.current(&upload)? {
            let parts = self.all_parts(upload.id)?.into_iter();
            if parts.map(|own| (own.part.number, own.part.id)).eq(chosen.iter().copied()) {
                return Ok(file);
            }
        }
        let session = self.session(&upload)?;
        let (used, unused): (Vec<_>, Vec<_>) = (self.all_parts(upload.id)?.into_iter())
            .partition(|own| chosen.binary_search(&(own.part.number, own.part.id)).is_ok());
        if used.len() != chosen.len() {
            return Err(FileError::Invalid("a part is missing or has been replaced".into()).into());
        }
        let replaced = self.expected(&upload.path, expect)?;
        self.close_session(&session)?;
        for own in unused {
            self.discard_part(upload.id, own.part.number)?;
        }
        let (Version { path, id }, mut size_bytes) = (upload, 0);
        for StoredPart { part, layout } in used.into_iter().filter(|own| own.part.size_bytes > 0) {
            let extent =
                Extent { start: size_bytes, size_bytes: part.size_bytes, id: part.id, layout };
            size_bytes += part.size_bytes;
            self.records.put(Section::Extents, key_in(id, size_bytes), &extent);
        }
        let layout = multipart_layout(new.layout);
        let file = FileInfo { path, id, size_bytes, modified_ms: new.time_ms, layout };
        self.publish(
            replaced,
            &file,
            &Description { attributes, part_count: chosen.len() as u32 },
        )?;
        Ok(file)
    }

    pub(super) fn abort_multipart(&mut self, session: &Session) -> Result<(), EngineError> {
        self.close_session(session)?;
        self.discard_parts(session.multipart.upload.id)
    }

    pub(super) fn abort_multiparts_below(&mut self, prefix: &str) -> Result<(), EngineError> {
        let sessions = self.records.range(Section::Sessions, prefix.as_bytes(), &end_of(prefix))?;
        sessions.iter().try_for_each(|session| self.abort_multipart(session))
    }

    pub(super) fn expire_multiparts(&mut self, before_ms: u64) -> Result<(), EngineError> {
        // The proposer has not yet learned of format 5, and has only a wall clock to go by.
        if self.uptime.total_ms > 0 {
            return Ok(());
        }
        let expired = self.sessions.range(..(before_ms, ContentId(0))).take(EXPIRIES_PER_STEP);
        for name in Vec::from_iter(expired.map(|((_, id), path)| session_key(path, *id))) {
            if let Some(session) = self.records.get(Section::Sessions, name)? {
                self.abort_multipart(&session)?;
            }
        }
        Ok(())
    }

    pub(super) fn idle_multiparts(
        &self,
        before_ms: u64,
        idle_ms: u64,
    ) -> Result<Vec<(Version, ContentId)>, EngineError> {
        let mut idle = Vec::new();
        for ((_, id), path) in self.sessions.range(..(before_ms, ContentId(0))) {
            let arrival = self.arrival(*id)?;
            if self.age_ms(arrival)? >= idle_ms {
                idle.push((Version { path: path.clone(), id: *id }, arrival));
            }
            if idle.len() == EXPIRIES_PER_STEP {
                break;
            }
        }
        Ok(idle)
    }

    pub(super) fn abort_idle(&mut self, idle: &[(Version, ContentId)]) -> Result<(), EngineError> {
        for (upload, arrival) in idle {
            if self.arrival(upload.id)? == *arrival
                && let Ok(session) = separate(self.session(upload))?
            {
                self.abort_multipart(&session)?;
            }
        }
        Ok(())
    }

    /// Those of an upload or of an object.
    pub(super) fn discard_parts(&mut self, owner: ContentId) -> Result<(), EngineError> {
        self.records.delete(Section::Uploaders, key(owner));
        self.forget_arrival(owner)?;
        let mut end = 0;
        for own in self.all_parts(owner)? {
            end += self.discard_part(owner, own.part.number)?;
            self.records.delete(Section::Extents, key_in(owner, end));
        }
        Ok(())
    }

    /// Returns its size, or 0 if there is none.
    fn discard_part(&mut self, owner: ContentId, number: u32) -> Result<u64, EngineError> {
        let stored = self.take_counted(Section::Parts, &key_in(owner, number.into()))?;
        let Some(StoredPart { part, layout }) = stored else { return Ok(0) };
        if layout.is_inline(part.size_bytes) {
            self.records.delete(Section::Inline, key(part.id));
            self.header.size_bytes -= part.size_bytes;
        } else {
            self.add_garbage(part.id);
        }
        Ok(part.size_bytes)
    }

    fn open_session(&mut self, session: &Session) {
        let Version { path, id } = &session.multipart.upload;
        self.put_counted(Section::Sessions, &session_key(path, *id), session);
        self.sessions.insert((session.active_ms, *id), path.clone());
        self.directories.add(path, session.size_bytes);
    }

    fn close_session(&mut self, session: &Session) -> Result<(), EngineError> {
        let Version { path, id } = &session.multipart.upload;
        self.sessions.remove(&(session.active_ms, *id));
        self.directories.subtract(path, session.size_bytes);
        self.take_counted::<Session>(Section::Sessions, &session_key(path, *id)).map(drop)
    }

    pub(super) fn session(&self, Version { path, id }: &Version) -> Result<Session, Failure> {
        match self.records.get(Section::Sessions, session_key(path, *id))? {
            Some(session) => Ok(session),
            None => self.check_bucket_of(path).and(Err(FileError::UploadClosed.into())),
        }
    }

    pub(super) fn multiparts(
        &self,
        prefix: &str,
        after: Option<Version>,
        limit: usize,
    ) -> Result<Vec<Multipart>, EngineError> {
        let next = after.map(|last| [session_key(&last.path, last.id), vec![0]].concat());
        let (from, mut page) = (next.unwrap_or_default().max(prefix.into()), Vec::new());
        self.records.scan(Section::Sessions, &from, Some(&end_of(prefix)), |own: Session| {
            page.push(Multipart { properties: Properties::new(), ..own.multipart });
            page.len() < limit
        })?;
        page.truncate(limit);
        Ok(page)
    }

    pub(super) fn parts(&self, owner: &Version, after: u32) -> Result<Vec<Part>, Failure> {
        if self.current(owner)?.is_none() {
            self.session(owner)?;
        }
        let [from, to] = [u64::from(after) + 1, u64::MAX].map(|number| key_in(owner.id, number));
        let mut page = Vec::new();
        self.records.scan(Section::Parts, &from, Some(&to), |own: StoredPart| {
            page.push(own.part);
            page.len() < MAX_PAGE_ENTRIES as usize
        })?;
        Ok(page)
    }

    fn all_parts(&self, owner: ContentId) -> Result<Vec<StoredPart>, EngineError> {
        self.records.range(Section::Parts, &key_in(owner, 0), &key_in(owner, u64::MAX))
    }
}

fn session_key(path: &str, id: ContentId) -> Vec<u8> {
    [path.as_bytes(), &[0], &key(id)].concat()
}

/// All replicas must have the same limits.
const MAX_SESSIONS: usize = 100_000;
const EXPIRIES_PER_STEP: usize = 32;
