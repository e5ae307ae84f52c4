//! A flow's `dataProcessingOptions`.

use std::collections::BTreeSet;

use super::section::Section;
use crate::convert::{Conversion, Dialect, LOG_FORMATS, LogParser, Quoting};
use crate::json::{Format, Json};

const NAMES: &str = "customFieldNames";

type Read = fn(&mut Section) -> Result<Conversion, String>;

const OPTIONS: [(&str, Read); 4] =
    [("SINGLELINE", single_line), ("CSVTOJSON", csv), ("LOGTOJSON", log), ("ADDMETADATA", metadata)];

pub fn read(flow: &mut Section, ignored: &mut Vec<String>) -> Result<Vec<Conversion>, String> {
    let read = |mut section: Section| {
        let read = section.choice("optionName", &OPTIONS)?.ok_or_else(|| section.error("optionName", "is missing"))?;
        let conversion = read(&mut section)?;
        ignored.extend(section.unread());
        Ok(conversion)
    };
    flow.sections("dataProcessingOptions")?.into_iter().map(read).collect()
}

fn single_line(section: &mut Section) -> Result<Conversion, String> {
    let options = section.texts("parseOptions")?.unwrap_or_default();
    if let Some(other) = options.iter().find(|option| !["NO_TRIM", "ESCAPE_NEW_LINE"].contains(&option.as_str())) {
        return Err(section.error("parseOptions", format!("has {other}; use NO_TRIM or ESCAPE_NEW_LINE")));
    }
    let has = |name: &str| options.iter().any(|option| option == name);
    Ok(Conversion::SingleLine { trim: !has("NO_TRIM"), escape: has("ESCAPE_NEW_LINE") })
}

fn csv(section: &mut Section) -> Result<Conversion, String> {
    let names = names(section)?.ok_or_else(|| section.error(NAMES, "is missing; list a name for each column"))?;
    let quoting =
        section.choice("quoting", &[("NONE", Quoting::None), ("LINE", Quoting::Line), ("FULL", Quoting::Full)])?;
    let dialect = Dialect::new(section.text("delimiter")?.as_deref().unwrap_or(","), quoting);
    let dialect = dialect.map_err(|why| section.error("delimiter", why))?;
    Ok(Conversion::Csv { dialect, names, format: format(section)? })
}

fn log(section: &mut Section) -> Result<Conversion, String> {
    let base = section.choice("logFormat", &LOG_FORMATS)?.ok_or_else(|| section.error("logFormat", "is missing"))?;
    let custom = section.text("matchPattern")?;
    let names = names(section)?;
    if custom.is_some() && names.is_none() {
        return Err(section.error(NAMES, "is missing; list a name for each group of matchPattern"));
    }

    let parser = LogParser::new(base, custom.as_deref()).map_err(|why| section.error("matchPattern", why))?;
    let names = names.unwrap_or_else(|| base.names.split(' ').map(str::to_owned).collect());
    if names.len() != parser.fields() {
        return Err(section.error(NAMES, format!("has {} names for {} fields", names.len(), parser.fields())));
    }
    Ok(Conversion::Log { parser, names, format: format(section)? })
}

fn metadata(section: &mut Section) -> Result<Conversion, String> {
    Ok(Conversion::AddMetadata {
        metadata: section.value("metadata").unwrap_or(Json::Null),
        timestamp: section.choice("timestamp", &[("true", true), ("false", false)])?.unwrap_or(false),
        format: format(section)?,
    })
}

fn format(section: &mut Section) -> Result<Format, String> {
    let formats = [("COMPACT", Format::Compact), ("PRETTYPRINT", Format::Pretty)];
    Ok(section.choice("jsonFormat", &formats)?.unwrap_or(Format::Compact))
}

fn names(section: &mut Section) -> Result<Option<Vec<String>>, String> {
    let names = section.texts(NAMES)?.filter(|names| !names.is_empty());
    let mut seen = BTreeSet::new();
    match names.iter().flatten().find(|name| !seen.insert(*name)) {
        Some(name) => Err(section.error(NAMES, format!("has {name} twice, so one value would be lost; rename one"))),
        None => Ok(names),
    }
}
