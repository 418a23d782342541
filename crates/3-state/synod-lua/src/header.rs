//! The `#!lua` line of a script or a library, and the [`Flags`] that can be declared.

use crate::error::HeaderError;

/// The flags that a script or function declares.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Flags {
    /// It has a `#!` line or is a function, so that a missing flag means something too.
    pub is_declared: bool,
    /// It only reads.
    pub no_writes: bool,
    /// It may run when there is no room.
    pub allow_oom: bool,
    /// It may run on a stale replica.
    pub allow_stale: bool,
    /// It refuses a Redis Cluster.
    pub no_cluster: bool,
    /// It may touch keys of several slots.
    pub allow_cross_slot_keys: bool,
}

impl Flags {
    /// Those that are set, as `FUNCTION LIST` shows them.
    #[must_use]
    pub fn names(&self) -> Vec<&'static str> {
        let mut copy = *self;
        copy.by_name().into_iter().filter_map(|(name, is_set)| is_set.then_some(name)).collect()
    }

    pub(crate) fn declared() -> Self {
        Flags { is_declared: true, ..Flags::default() }
    }

    /// `None` if there is no such flag.
    pub(crate) fn set(&mut self, wanted: &str) -> Option<()> {
        *self.by_name().into_iter().find(|(name, _)| *name == wanted)?.1 = true;
        Some(())
    }

    fn by_name(&mut self) -> [(&'static str, &mut bool); 5] {
        [
            ("no-writes", &mut self.no_writes),
            ("allow-oom", &mut self.allow_oom),
            ("allow-stale", &mut self.allow_stale),
            ("no-cluster", &mut self.no_cluster),
            ("allow-cross-slot-keys", &mut self.allow_cross_slot_keys),
        ]
    }
}

/// A script's flags and its source.
pub fn parse_script(body: &[u8]) -> Result<(Flags, &[u8]), HeaderError> {
    if !body.starts_with(b"#!") {
        return Ok((Flags::default(), body));
    }
    let (line, source) = first_line(body).ok_or(HeaderError::InvalidShebang)?;
    let mut words = line.split_ascii_whitespace();
    if let Some(engine) = words.next().filter(|engine| !engine.eq_ignore_ascii_case("#!lua")) {
        return Err(HeaderError::UnexpectedEngine(engine[2..].into()));
    }
    let mut flags = Flags::declared();
    for word in words {
        let Some(names) = word.strip_prefix("flags=") else {
            return Err(HeaderError::UnknownOption(word.into()));
        };
        for name in names.split_terminator(',') {
            flags.set(name).ok_or_else(|| HeaderError::UnexpectedFlag(name.into()))?;
        }
    }
    Ok((flags, source))
}

/// A library's name and its source.
pub fn parse_library(code: &[u8]) -> Result<(String, &[u8]), HeaderError> {
    if !code.starts_with(b"#!") {
        return Err(HeaderError::MissingMetadata);
    }
    let (line, source) = first_line(code).ok_or(HeaderError::InvalidMetadata)?;
    let mut words = line.split_ascii_whitespace();
    let engine = words.next().and_then(|word| word.strip_prefix("#!")).unwrap_or_default();
    let mut name = None;
    for word in words {
        let named = word.split_once('=').filter(|(key, _)| key.eq_ignore_ascii_case("name"));
        let (_, value) = named.ok_or_else(|| HeaderError::InvalidMetadataValue(word.into()))?;
        if name.replace(value).is_some() {
            return Err(HeaderError::DuplicateName);
        }
    }
    let name = name.ok_or(HeaderError::MissingName)?;
    check_name("Library", name)?;
    if !engine.eq_ignore_ascii_case("lua") {
        return Err(HeaderError::EngineNotFound(engine.into()));
    }
    Ok((name.to_owned(), source))
}

/// Validates a library or function name.
pub fn check_name(what: &'static str, name: &str) -> Result<(), HeaderError> {
    if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') {
        return Err(HeaderError::InvalidName(what));
    }
    Ok(())
}

/// The line's end stays with the source, so that lines keep their numbers.
fn first_line(code: &[u8]) -> Option<(String, &[u8])> {
    let (line, source) = code.split_at(code.iter().position(|byte| *byte == b'\n')?);
    Some((String::from_utf8_lossy(line).replace(['"', '\''], ""), source))
}
