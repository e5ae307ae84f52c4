//! Prints an Avro schema as Java's `Schema.toString()` does.

use indexmap::IndexMap;

use super::model::{AvroSchema, Field, Kind, Name, Named, Type, TypeId};
use crate::error::SchemaError;
use crate::json::{self, Json, Members};
use crate::limits::MAX_JSON_DEPTH;
use crate::source::Style;

impl AvroSchema {
    pub fn print(&self, style: Style) -> Result<String, SchemaError> {
        let mut is_defined = vec![false; self.types.len()];
        is_defined[..self.first_own].fill(style != Style::Resolved);

        let mut printer = Printer { schema: self, is_defined, is_sorted: style == Style::Normalized };
        Ok(printer.any(self.root, "", 0)?.to_string())
    }
}

struct Printer<'a> {
    schema: &'a AvroSchema,
    is_defined: Vec<bool>,
    is_sorted: bool,
}

impl Printer<'_> {
    fn any(&mut self, id: TypeId, namespace: &str, depth: usize) -> Result<Json, SchemaError> {
        if depth > MAX_JSON_DEPTH {
            let why = format!("with its references inline, the schema has more than {MAX_JSON_DEPTH} levels");
            return Err(SchemaError::Invalid(why));
        }

        let own = &self.schema.types[id];
        if let Some(named) = &own.named {
            let is_defined = std::mem::replace(&mut self.is_defined[id], true);
            return if is_defined {
                Ok(relative(&named.name, namespace))
            } else {
                self.definition(own, named, namespace, depth)
            };
        }

        let mut out = Members::new();
        out.insert("type".to_owned(), Json::text(own.kind.name()));
        match &own.kind {
            Kind::Union(branches) => {
                let branches = branches.iter().map(|branch| self.any(*branch, namespace, depth + 1));
                return Ok(Json::Array(branches.collect::<Result<_, _>>()?));
            }
            Kind::Array(item) => _ = out.insert("items".to_owned(), self.any(*item, namespace, depth + 1)?),
            Kind::Map(item) => _ = out.insert("values".to_owned(), self.any(*item, namespace, depth + 1)?),
            primitive if own.properties.is_empty() => return Ok(Json::text(primitive.name())),
            _ => {}
        }

        self.add_properties(&mut out, &own.properties);
        Ok(Json::object(out))
    }

    fn definition(&mut self, own: &Type, named: &Named, outer: &str, depth: usize) -> Result<Json, SchemaError> {
        let Name { namespace, simple } = &named.name;
        let kind = if matches!(own.kind, Kind::Record { is_error: true, .. }) { "error" } else { own.kind.name() };

        let mut out = Members::new();
        add_text(&mut out, "type", Some(kind));
        add_text(&mut out, "name", Some(simple));
        add_text(&mut out, "namespace", (namespace != outer).then_some(namespace));
        add_text(&mut out, "doc", named.doc.as_deref());

        match &own.kind {
            Kind::Record { fields, .. } => _ = out.insert("fields".to_owned(), self.fields(fields, namespace, depth)?),
            Kind::Enum { symbols, default } => {
                out.insert("symbols".to_owned(), Json::Array(symbols.iter().map(|it| Json::text(it)).collect()));
                add_text(&mut out, "default", default.as_deref());
            }
            Kind::Fixed(size) => _ = out.insert("size".to_owned(), Json::Number(size.to_string())),
            _ => {}
        }

        self.add_properties(&mut out, &own.properties);
        let mut aliases: Vec<&Name> = named.aliases.iter().collect();
        if self.is_sorted {
            aliases.sort_by_cached_key(|alias| alias.to_string());
        }
        add_aliases(&mut out, aliases.into_iter().map(|alias| alias_text(alias, namespace)).collect());
        Ok(Json::object(out))
    }

    fn fields(&mut self, fields: &IndexMap<String, Field>, namespace: &str, depth: usize) -> Result<Json, SchemaError> {
        let mut listed = Vec::new();
        for (name, field) in fields {
            let mut out = Members::new();
            add_text(&mut out, "name", Some(name));
            out.insert("type".to_owned(), self.any(field.kind, namespace, depth + 3)?);
            add_text(&mut out, "doc", field.doc.as_deref());
            out.extend(field.default.iter().map(|default| ("default".to_owned(), self.default(field.kind, default))));
            add_text(&mut out, "order", field.order);

            let mut aliases: Vec<&String> = field.aliases.iter().collect();
            if self.is_sorted {
                aliases.sort();
            }
            add_aliases(&mut out, aliases.into_iter().map(|alias| Json::text(alias)).collect());
            self.add_properties(&mut out, &field.properties);
            listed.push(Json::object(out));
        }
        Ok(Json::Array(listed))
    }

    fn default(&self, kind: TypeId, value: &Json) -> Json {
        let is_real = matches!(self.schema.types[kind].kind, Kind::Float | Kind::Double);
        match value.as_str().filter(|_| is_real).and_then(|text| text.parse().ok()) {
            Some(number) => java_double(number),
            None if self.is_sorted => with_java_doubles(&value.sorted()),
            None => with_java_doubles(value),
        }
    }

    fn add_properties(&self, out: &mut Members, properties: &Members) {
        let properties = if self.is_sorted { json::sorted(properties) } else { properties.clone() };
        out.extend(properties.into_iter().map(|(name, value)| (name, with_java_doubles(&value))));
    }
}

fn add_text(out: &mut Members, name: &str, text: Option<&str>) {
    out.extend(text.map(|text| (name.to_owned(), Json::text(text))));
}

fn add_aliases(out: &mut Members, aliases: Vec<Json>) {
    if !aliases.is_empty() {
        out.insert("aliases".to_owned(), Json::Array(aliases));
    }
}

/// The shortest text that names the type inside `namespace`.
fn relative(name: &Name, namespace: &str) -> Json {
    let is_short = name.namespace == namespace && Kind::primitive(&name.simple).is_none();
    Json::Text(if is_short { name.simple.clone() } else { name.to_string() })
}

/// Without its dot, an alias in the null namespace would get that of its type.
fn alias_text(alias: &Name, namespace: &str) -> Json {
    if alias.namespace.is_empty() && !namespace.is_empty() {
        return Json::Text(format!(".{}", alias.simple));
    }
    relative(alias, namespace)
}

fn with_java_doubles(value: &Json) -> Json {
    match value {
        Json::Number(digits) if digits.contains(['.', 'e', 'E']) => java_double(digits.parse().unwrap_or_default()),
        Json::Array(items) => Json::Array(items.iter().map(with_java_doubles).collect()),
        Json::Object(members) => {
            Json::object(members.iter().map(|(name, value)| (name.clone(), with_java_doubles(value))).collect())
        }
        other => other.clone(),
    }
}

/// As `Double.toString`.
fn java_double(number: f64) -> Json {
    if number.is_nan() {
        return Json::text("NaN");
    }
    if number.is_infinite() {
        return Json::text(if number > 0.0 { "Infinity" } else { "-Infinity" });
    }

    let is_plain = number == 0.0 || (1e-3..1e7).contains(&number.abs());
    let text = if is_plain { number.to_string() } else { format!("{number:E}") };
    let (mantissa, exponent) = text.split_at(text.find('E').unwrap_or(text.len()));
    Json::Number(format!("{mantissa}{}{exponent}", if mantissa.contains('.') { "" } else { ".0" }))
}
