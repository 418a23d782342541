//! `XREAD` and `XREADGROUP`.

use bytes::Bytes;
use synod_resp::{Protocol, Reply};

use super::group::{Delivery, Group};
use super::id::Id;
use super::stream::Stream;
use super::syntax::{ALL, no_key_or_group, option};
use crate::commands::args::Args;
use crate::db::Db;
use crate::error::{Halt, Result, SYNTAX, WRONG_TYPE, ensure};
use crate::kind::Kind;

/// An internal option added when a command blocks, so that any leader that reruns it knows. A key that is
/// not a stream is then handled differently.
const WAITING: &str = "synod.waiting";

/// The default `COUNT` of a reader that has blocked.
const COUNT_AFTER_WAITING: u64 = 1000;

#[derive(Default)]
struct Options<'a> {
    count: Option<u64>,
    timeout: Option<u64>,
    /// A group, and a consumer of it.
    member: Option<(&'a Bytes, &'a Bytes)>,
    is_unacknowledged: bool,
    has_waited: bool,
}

impl<'a> Options<'a> {
    /// Parses the arguments before the keys.
    fn read(db: &Db, args: &mut Args<'a>) -> Result<Self> {
        let (mut options, is_group) = (Options::default(), args.spec.name == "xreadgroup");
        let group_only = |word| {
            let end = "is only supported by XREADGROUP. You called XREAD instead.";
            if is_group { Ok(()) } else { Err(format!("ERR The {word} option {end}")) }
        };
        loop {
            match option(args, &["streams", "count", "block", WAITING]) {
                Some("streams") => break,
                Some("count") => options.count = u64::try_from(args.int()?).ok().filter(|n| *n > 0),
                Some("block") => options.timeout = Some(timeout(db, args)?),
                Some(_) => options.has_waited = true,
                None if args.flag("group") => {
                    options.member = Some((args.word()?, args.word()?));
                    group_only("GROUP")?;
                }
                None if args.flag("noack") => {
                    options.is_unacknowledged = true;
                    group_only("NOACK")?;
                }
                None => return Err(SYNTAX),
            }
        }
        if args.pairs().is_err() {
            let (name, id) = (args.spec.name, if is_group { '>' } else { '$' });
            let rule = format!("for each stream key an ID or '{id}' must be specified.");
            return Err(format!("ERR Unbalanced '{name}' list of streams: {rule}").into());
        }
        ensure(options.member.is_some() == is_group, "ERR Missing GROUP option for XREADGROUP")?;
        Ok(options)
    }

    fn count(&self) -> u64 {
        self.count.unwrap_or(if self.has_waited { COUNT_AFTER_WAITING } else { ALL })
    }
}

fn timeout(db: &Db, args: &mut Args<'_>) -> Result<u64> {
    let millis = args.int().or(Err("ERR timeout is not an integer or out of range"))?;
    ensure(millis.checked_add(db.now() as i64).is_some(), "ERR timeout is out of range")?;
    Ok(u64::try_from(millis).or(Err("ERR timeout is negative"))?)
}

pub(super) fn read(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let options = Options::read(db, args)?;
    let (keys, ids) = args.rest.split_at(args.rest.len() / 2);
    // Permissions and routing use the command table, which a group or consumer named "streams" can mislead.
    ensure(args.spec.keys_in(args.words).eq(keys), SYNTAX)?;
    let (mut ids, mut found) = (ids.to_vec(), Vec::new());
    for (key, id) in keys.iter().zip(&mut ids) {
        if db.caller.woken_by.as_ref().is_some_and(|woken| woken != key) {
            continue;
        }
        let stream = match db.find(key)? {
            Some(object) if object.kind == Kind::Stream => Some(Stream::of(db, object)?),
            Some(_) if !options.has_waited || options.member.is_some() => return Err(WRONG_TYPE),
            _ => None,
        };
        let entries = match options.member {
            Some(member) => Reader::new(db, key, stream, member, &options)?.read(db, id)?,
            None => read_without_group(db, stream, id, options.count())?,
        };
        found.extend(entries.map(|entries| (Reply::from(key.clone()), entries)));
    }
    if !found.is_empty() {
        return Ok(match db.caller.protocol {
            Protocol::Resp2 => Reply::array(found.into_iter().map(|(k, v)| Reply::array([k, v]))),
            Protocol::Resp3 => Reply::Map(found),
        });
    }
    let Some(timeout) = options.timeout.filter(|_| db.caller.may_wait) else {
        return Ok(Reply::NilArray);
    };
    let mut words = args.words[..args.words.len() - ids.len()].to_vec();
    if !options.has_waited {
        words.insert(words.len() - keys.len() - 1, WAITING.into());
    }
    words.extend(ids);
    Err(Halt::Wait { kind: Kind::Stream, timeout, words: Some(words) }.into())
}

/// Replaces `$`, and `+` on an empty stream, with the current last ID.
fn read_without_group(
    db: &mut Db,
    stream: Option<Stream>,
    id: &mut Bytes,
    count: u64,
) -> Result<Option<Reply>> {
    ensure(id != ">", NEW_ID_WITHOUT_GROUP)?;
    if id == "+"
        && let Some(stream) = &stream
        && let Some(last) = stream.last(db)?
    {
        return Ok(Some(Reply::array([last])));
    } else if id == "$" || id == "+" {
        *id = stream.map_or(Id::ZERO, |stream| stream.counters.last_id).text().into();
        return Ok(None);
    }
    let id = Id::parse(id)?;
    let entries = stream.map(|stream| stream.after(db, id, count)).transpose()?;
    Ok(entries.filter(|entries| !entries.is_empty()).map(Reply::array))
}

/// A consumer at one stream.
struct Reader<'a> {
    key: &'a Bytes,
    stream: Stream,
    group: Group,
    consumer: &'a Bytes,
    options: &'a Options<'a>,
}

impl<'a> Reader<'a> {
    fn new(
        db: &mut Db,
        key: &'a Bytes,
        stream: Option<Stream>,
        (group, consumer): (&Bytes, &'a Bytes),
        options: &'a Options<'a>,
    ) -> Result<Self> {
        let missing = || no_key_or_group(key, group, b" in XREADGROUP with GROUP option");
        let stream = stream.ok_or_else(missing)?;
        let group = stream.group(db, group)?.ok_or_else(missing)?;
        Ok(Reader { key, stream, group, consumer, options })
    }

    fn read(self, db: &mut Db, id: &[u8]) -> Result<Option<Reply>> {
        ensure(id != b"$", LAST_WITH_GROUP)?;
        if id == b"+" {
            return Err(LAST_WITH_GROUP.replace('$', "+").into());
        }
        // Redis treats the highest ID as `>`.
        match if id == b">" { None } else { Id::parse(id)?.next() } {
            Some(first) => self.history(db, first).map(Some),
            None => self.read_new(db),
        }
    }

    fn read_new(mut self, db: &mut Db) -> Result<Option<Reply>> {
        let entries = self.stream.after(db, self.group.last_id, self.options.count())?;
        let is_active = !entries.is_empty() && !self.options.is_unacknowledged;
        self.group.touch_consumer(db, self.key, self.consumer, is_active)?;
        if entries.is_empty() {
            return Ok(None);
        }
        let (group, extent) = (&mut self.group, self.stream.extent(db)?);
        let delivery = Delivery { consumer: self.consumer.clone(), at: db.now(), count: 1 };
        for entry in &entries {
            group.entries_read = extent.read_after(group.last_id, entry.id, group.entries_read);
            group.last_id = entry.id;
            if !self.options.is_unacknowledged {
                group.deliver(db, entry.id, &delivery)?;
            }
        }
        group.save(db).map(|()| Some(Reply::array(entries)))
    }

    /// Redelivers the consumer's pending entries.
    fn history(self, db: &mut Db, first: Id) -> Result<Reply> {
        let Reader { key, stream, group, consumer, options } = self;
        group.touch_consumer(db, key, consumer, false)?;
        let mut shown = Vec::new();
        for (id, old) in group.pending(db, Some(consumer), (first, Id::MAX), options.count(), 0)? {
            let Some(entry) = stream.entry(db, id)? else {
                shown.push(Reply::array([id.into(), Reply::NilArray]));
                continue;
            };
            let again = Delivery { at: db.now(), count: old.count.saturating_add(1), ..old };
            group.deliver(db, id, &again)?;
            shown.push(entry.into());
        }
        Ok(Reply::Array(shown))
    }
}

const NEW_ID_WITHOUT_GROUP: &str = "ERR The > ID can be specified only when calling XREADGROUP using the GROUP \
    <group> <consumer> option.";
const LAST_WITH_GROUP: &str = "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the \
    history of this consumer by specifying a proper ID, or use the > ID to get new messages. The $ \
    ID would just return an empty result set.";
