//! Reads files of properties: Hadoop's `<configuration>` documents, given by `-conf`.
//!
//! A property that a file calls final is not changed by a later file (what the command line sets
//! wins over all files). Files that include others are refused, because where the other lies would
//! have to be guessed.

use super::Properties;
use super::table::present_name;
use quick_xml::Reader;
use quick_xml::events::{BytesRef, BytesStart, Event};
use std::collections::BTreeSet;

/// Deepest nesting of a sensible file is 3.
const MAX_DEPTH: usize = 8;

/// Properties of files, later files over earlier ones.
#[derive(Debug, Default)]
pub struct ConfFiles {
    properties: Properties,
    finals: BTreeSet<String>,
}

/// One `<property>` as far as it was read.
#[derive(Debug, Default)]
struct Property {
    name: String,
    value: Option<String>,
    last: String,
}

impl ConfFiles {
    /// Adds the properties of one file, like Hadoop's `Configuration.addResource`.
    pub fn add_resource(&mut self, text: &str) -> Result<(), ConfError> {
        let mut finals_here = Vec::new();
        for property in read(text)? {
            let name = property.name.trim();
            let Some(value) = property.value else { continue };
            if name.is_empty() {
                return Err(ConfError::UnnamedProperty);
            }
            let present = present_name(name).to_owned();
            if !self.finals.contains(&present) {
                self.properties.set(name, value);
            }
            if property.last.trim() == "true" {
                finals_here.push(present);
            }
        }
        self.finals.extend(finals_here);
        Ok(())
    }

    /// The merged properties of all files.
    pub fn into_properties(self) -> Properties {
        self.properties
    }
}

fn read(text: &str) -> Result<Vec<Property>, ConfError> {
    let mut reader = Reader::from_str(text.trim_start_matches('\u{feff}'));
    reader.config_mut().expand_empty_elements = true;
    let mut found = Vec::new();
    let mut open: Vec<String> = Vec::new();
    let mut property = Property::default();
    let mut seen_root = false;
    loop {
        let event = reader
            .read_event()
            .map_err(|error| ConfError::Syntax { offset: reader.error_position(), error })?;
        match event {
            Event::Start(tag) => {
                let name = tag.name().as_ref().to_owned();
                check_place(&open, &name, seen_root)?;
                seen_root = true;
                if name == "property" {
                    property = of_attributes(&tag)?;
                } else if name == "value" {
                    property.value.get_or_insert_default();
                }
                open.push(name);
            }
            Event::End(_) => {
                if open.pop().as_deref() == Some("property") {
                    found.push(std::mem::take(&mut property));
                }
            }
            Event::Text(text) => add_text(&open, &mut property, &text),
            Event::CData(data) => add_text(&open, &mut property, &data),
            Event::GeneralRef(reference) => {
                add_text(&open, &mut property, &of_reference(&reference)?);
            }
            Event::Eof if !open.is_empty() => {
                return Err(ConfError::UnexpectedEof { element: open[open.len() - 1].clone() });
            }
            Event::Eof if !seen_root => return Err(ConfError::MissingRoot),
            Event::Eof => return Ok(found),
            Event::Comment(_) | Event::Decl(_) | Event::PI(_) | Event::DocType(_) => {}
            Event::Empty(_) => {}
        }
    }
}

fn check_place(open: &[String], name: &str, seen_root: bool) -> Result<(), ConfError> {
    if open.len() >= MAX_DEPTH {
        return Err(ConfError::TooDeep { element: name.to_owned() });
    }
    if name.ends_with("include") {
        return Err(ConfError::Include);
    }
    if open.is_empty() && (name != "configuration" || seen_root) {
        return Err(ConfError::UnexpectedRoot { element: name.to_owned() });
    }
    Ok(())
}

/// `<property name=".." value=".." final=".."/>`
fn of_attributes(tag: &BytesStart<'_>) -> Result<Property, ConfError> {
    let mut property = Property::default();
    for attribute in tag.attributes() {
        let attribute = attribute?;
        let value = attribute.normalized_value(quick_xml::XmlVersion::Implicit1_0)?.into_owned();
        match attribute.key.as_ref() {
            "name" => property.name = value,
            "value" => property.value = Some(value),
            "final" => property.last = value,
            _ => {}
        }
    }
    Ok(property)
}

fn add_text(open: &[String], property: &mut Property, text: &str) {
    let inside = |name: &str| {
        open.len() >= 2 && open[open.len() - 2] == "property" && open[open.len() - 1] == name
    };
    if inside("name") {
        property.name.push_str(text);
    } else if inside("value") {
        property.value.get_or_insert_default().push_str(text);
    } else if inside("final") {
        property.last.push_str(text);
    }
}

/// A character or one of the five entities that every document has.
fn of_reference(reference: &BytesRef<'_>) -> Result<String, ConfError> {
    if let Some(character) = reference.resolve_char_ref()? {
        return Ok(character.to_string());
    }
    match &**reference {
        "lt" => Ok("<".to_owned()),
        "gt" => Ok(">".to_owned()),
        "amp" => Ok("&".to_owned()),
        "quot" => Ok("\"".to_owned()),
        "apos" => Ok("'".to_owned()),
        other => Err(ConfError::UnknownEntity { name: other.to_owned() }),
    }
}

/// Why a configuration file is invalid.
#[derive(Debug, thiserror::Error)]
pub enum ConfError {
    #[error("malformed XML at byte {offset}: {error}")]
    Syntax { offset: u64, error: quick_xml::Error },
    #[error(transparent)]
    Encoding(#[from] quick_xml::encoding::EncodingError),
    #[error(transparent)]
    Attribute(#[from] quick_xml::events::attributes::AttrError),
    #[error(transparent)]
    Escape(#[from] quick_xml::Error),
    #[error("&{name}; is not a predefined XML entity")]
    UnknownEntity { name: String },
    #[error("unexpected end of file inside <{element}>")]
    UnexpectedEof { element: String },
    #[error("no <configuration> element found")]
    MissingRoot,
    #[error("unexpected <{element}>: expected a single <configuration> root element")]
    UnexpectedRoot { element: String },
    #[error("<{element}> is nested too deeply")]
    TooDeep { element: String },
    #[error("including another file is not supported: pass each file with -conf")]
    Include,
    #[error("a property has no name")]
    UnnamedProperty,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(text: &str) -> Result<Properties, ConfError> {
        let mut files = ConfFiles::default();
        files.add_resource(text)?;
        Ok(files.into_properties())
    }

    #[test]
    fn properties_are_read_from_elements_and_attributes() {
        let text = r#"<?xml version="1.0"?>
            <?xml-stylesheet type="text/xsl" href="configuration.xsl"?>
            <!-- a comment -->
            <configuration>
              <property><name> mapred.reduce.tasks </name><value>7</value>
                <description>of <b>no</b> use</description></property>
              <property><name>separator</name><value>&lt;&#9;&#x41;<![CDATA[&]]></value></property>
              <property name="attribute" value="a &amp; b"/>
              <property><name>empty</name><value></value></property>
              <property><name>without value</name></property>
            </configuration>"#;
        let found = one(text).unwrap();
        assert_eq!(
            found.iter().collect::<Vec<_>>(),
            [
                ("attribute", "a & b"),
                ("empty", ""),
                ("mapreduce.job.reduces", "7"),
                ("separator", "<\tA&"),
            ]
        );
    }

    #[test]
    fn a_final_property_outlives_later_files() {
        let mut files = ConfFiles::default();
        let file = |value: &str, last: &str| {
            format!(
                "<configuration><property><name>a</name><value>{value}</value>{last}</property>\
                 </configuration>"
            )
        };
        files.add_resource(&file("1", "")).unwrap();
        files.add_resource(&file("2", "<final>true</final>")).unwrap();
        files.add_resource(&file("3", "")).unwrap();
        assert_eq!(files.into_properties().raw("a"), Some("2"));
    }

    #[test]
    fn what_is_no_configuration_is_refused() {
        for bad in [
            "",
            "text",
            "<other/>",
            "<configuration>",
            "<configuration><property></configuration>",
            "<configuration><property><value>x</value></property></configuration>",
            "<configuration/><configuration/>",
            "<configuration><xi:include href='/etc/passwd'/></configuration>",
            "<!DOCTYPE a [<!ENTITY e 'x'>]><configuration><property><name>n</name>\
             <value>&e;</value></property></configuration>",
        ] {
            assert!(one(bad).is_err(), "{bad}");
        }
    }
}
