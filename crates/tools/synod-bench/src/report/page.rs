//! The generated blocks of a Markdown page, from `<!-- bench NAME DIGEST -->` to `<!-- end -->`.

use std::fs;
use std::ops::Range;
use std::path::PathBuf;

use anyhow::{Context, Result};

/// Each call reads the file again, so edits to its text during a run are kept.
pub struct Page(pub PathBuf);

impl Page {
    /// The digest of the binary that a block was measured on, if it has figures.
    pub fn digest(&self, name: &str) -> Result<Option<String>> {
        let (text, block) = self.find(name)?;
        let digest = text[block].split_once("-->").map(|(digest, _)| digest.trim().to_owned());
        Ok(digest.filter(|digest| !digest.is_empty()))
    }

    /// Replaces a block.
    pub fn write(&self, name: &str, digest: Option<&str>, body: &str) -> Result<()> {
        let (mut text, block) = self.find(name)?;
        let digest = digest.map(|digest| format!("{digest} ")).unwrap_or_default();
        text.replace_range(block, &format!("{digest}-->\n\n{body}\n\n"));
        Ok(fs::write(&self.0, text)?)
    }

    /// Returns the link from the page to the image.
    pub fn write_image(&self, name: &str, svg: &str) -> Result<String> {
        let link = format!("images/bench-{name}.svg");
        fs::create_dir_all(self.0.with_file_name("images"))?;
        fs::write(self.0.with_file_name(&link), svg)?;
        Ok(link)
    }

    /// The page's text, and the range between a block's name and its end marker.
    fn find(&self, name: &str) -> Result<(String, Range<usize>)> {
        let text = fs::read_to_string(&self.0).with_context(|| self.0.display().to_string())?;
        let marker = format!("<!-- bench {name} ");
        let block = text.find(&marker).and_then(|at| {
            let start = at + marker.len();
            let end = start + text[start..].find("<!--")?;
            text[end..].starts_with(END).then_some(start..end)
        });
        let missing = || format!("{} has no block from {marker}--> to {END}", self.0.display());
        Ok((text, block.with_context(missing)?))
    }
}

const END: &str = "<!-- end -->";
