//! Reads `packaging/licenses.toml`, which locates the texts that are not in a crate's own license files.

use anyhow::{Context, Result, bail};
use toml::{Table, Value};

use super::crates::Crate;
use super::{Text, read};

pub const FILE: &str = "packaging/licenses.toml";

pub struct Supplements(Table);

pub(super) struct Supplement {
    pub note: String,
    pub texts: Vec<Text>,
}

impl Supplements {
    pub fn parse(text: &str) -> Result<Self> {
        Ok(Self(text.parse().context(FILE)?))
    }

    /// The entry of a crate, whose texts may be in any of `crates`.
    pub(super) fn of(&self, name: &str, crates: &[Crate]) -> Result<Option<Supplement>> {
        let supplement = self.0.get(name).map(|entry| supplement(entry, crates));
        supplement.transpose().with_context(|| format!("correct [{name}] in {FILE}"))
    }
}

fn supplement(entry: &Value, crates: &[Crate]) -> Result<Supplement> {
    let places = entry.get("texts").and_then(Value::as_array).context("`texts` must be a list")?;
    Ok(Supplement {
        note: string(entry, "note")?.into(),
        texts: places.iter().map(|place| text(place, crates)).collect::<Result<_>>()?,
    })
}

fn text(place: &Value, crates: &[Crate]) -> Result<Text> {
    let (name, file) = (string(place, "crate")?, string(place, "file")?);
    let Some(source) =
        crates.iter().filter(|one| one.name == name).max_by_key(|one| one.is_shipped)
    else {
        bail!("{name} is not a dependency");
    };
    let mut content = read(&source.directory.join(file))?;
    if place.get("from").or(place.get("to")).is_some() {
        let (from, to) = (string(place, "from")?, string(place, "to")?);
        content = excerpt(&content, from, to)
            .with_context(|| format!("{file} has no lines from {from:?} to {to:?}"))?;
    }
    Ok(Text { origin: format!("{file} of {name} {}", source.version), content })
}

fn excerpt(content: &str, from: &str, to: &str) -> Option<String> {
    let lines: Vec<_> = content.lines().skip_while(|line| !line.contains(from)).collect();
    let last = lines.iter().position(|line| line.contains(to))?;
    Some(lines[..=last].join("\n"))
}

fn string<'a>(table: &'a Value, key: &str) -> Result<&'a str> {
    table.get(key).and_then(Value::as_str).with_context(|| format!("`{key}` must be a string"))
}
