//! The `#!lua` line of a script or a library, and the [`Flags`] that can be declared.

/// What a script or function says of itself.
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
pub fn of_script(body: &[u8]) -> Result<(Flags, &[u8]), String> {
    if !body.starts_with(b"#!") {
        return Ok((Flags::default(), body));
    }
    let (line, source) = first_line(body).ok_or("Invalid script shebang")?;
    let mut words = line.split_ascii_whitespace();
    if let Some(engine) = words.next().filter(|engine| *engine != "#!lua") {
        return Err(format!("Unexpected engine in script shebang: {engine}"));
    }
    let mut flags = Flags::declared();
    for word in words {
        let Some(names) = word.strip_prefix("flags=") else {
            return Err(format!("Unknown lua shebang option: {word}"));
        };
        for name in names.split_terminator(',') {
            flags.set(name).ok_or_else(|| format!("Unexpected flag in script shebang: {name}"))?;
        }
    }
    Ok((flags, source))
}

/// A library's name and its source.
pub fn of_library(code: &[u8]) -> Result<(String, &[u8]), String> {
    if !code.starts_with(b"#!") {
        return Err("Missing library metadata".into());
    }
    let (line, source) = first_line(code).ok_or("Invalid library metadata")?;
    let mut words = line.split_ascii_whitespace();
    let engine = words.next().and_then(|word| word.strip_prefix("#!")).unwrap_or_default();
    let mut name = None;
    for word in words {
        let named = word.split_once('=').filter(|(key, _)| key.eq_ignore_ascii_case("name"));
        let (_, value) = named.ok_or_else(|| format!("Invalid metadata value given: {word}"))?;
        if name.replace(value).is_some() {
            return Err("Invalid metadata value, name argument was given multiple times".into());
        }
    }
    let name = name.ok_or("Library name was not given")?;
    check_name(name)?;
    if !engine.eq_ignore_ascii_case("lua") {
        return Err(format!("Engine '{engine}' not found"));
    }
    Ok((name.to_owned(), source))
}

/// Of a library or a function: Redis has one text for both.
pub fn check_name(name: &str) -> Result<(), &'static str> {
    if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') {
        return Err("Library names can only contain letters, numbers, or underscores(_) \
                    and must be at least one character long");
    }
    Ok(())
}

/// The line's end stays with the source, so that lines keep their numbers.
fn first_line(code: &[u8]) -> Option<(String, &[u8])> {
    let (line, source) = code.split_at(code.iter().position(|byte| *byte == b'\n')?);
    Some((String::from_utf8_lossy(line).replace(['"', '\''], ""), source))
}
