//! Writes rows as Parquet columns, with definition and repetition levels. Every field is optional but a map's key.

use std::sync::Arc;

use parquet::basic::{LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::column::writer::{ColumnWriter, ColumnWriterImpl};
use parquet::data_type::{ByteArray, DataType};
use parquet::errors::Result;
use parquet::file::properties::WriterPropertiesPtr;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::{Type as Node, TypePtr};

use super::deserializer::{Datum, decimal_bytes};
use super::schema::{Fields, Type};

/// Memory for the values and levels of a row group.
const ROW_GROUP_BYTES: usize = 32 * 1024 * 1024;

#[derive(Default)]
struct Column {
    definitions: Vec<i16>,
    repetitions: Vec<i16>,
    /// Without nulls.
    values: Vec<Datum>,
}

#[derive(Clone, Copy, Default)]
struct Levels {
    /// Optional and repeated ancestors that are present.
    definition: i16,
    /// The level at which the next value repeats.
    repetition: i16,
    /// Repeated ancestors.
    depth: i16,
}

pub struct Writer<'a> {
    fields: &'a Fields,
    file: SerializedFileWriter<Vec<u8>>,
    columns: Vec<Column>,
    buffered_bytes: usize,
}

impl<'a> Writer<'a> {
    pub fn new(fields: &'a Fields, properties: WriterPropertiesPtr) -> Result<Writer<'a>> {
        let root = Node::group_type_builder("schema").with_fields(children(fields)?).build()?;
        let file = SerializedFileWriter::new(Vec::new(), Arc::new(root), properties)?;
        let columns = file.schema_descr().columns().iter().map(|_| Column::default()).collect();
        Ok(Writer { fields, file, columns, buffered_bytes: 0 })
    }

    /// `row` must have been converted with this writer's schema.
    pub fn write(&mut self, row: Datum) -> Result<()> {
        self.shred_fields(self.fields, row, Levels::default(), 0);
        if self.buffered_bytes >= ROW_GROUP_BYTES { self.flush() } else { Ok(()) }
    }

    pub fn finish(mut self) -> Result<Vec<u8>> {
        if self.buffered_bytes > 0 {
            self.flush()?;
        }
        self.file.into_inner()
    }

    fn shred_fields(&mut self, fields: &Fields, datum: Datum, levels: Levels, first: usize) -> usize {
        let values = if let Datum::Struct(values) = datum { values } else { Vec::new() };
        fields.list.iter().zip(values).fold(first, |next, ((_, kind), value)| self.shred(kind, value, levels, next))
    }

    /// Appends a value to the columns from `first` on, and returns the column after them.
    fn shred(&mut self, kind: &Type, datum: Datum, levels: Levels, first: usize) -> usize {
        let present = Levels { definition: levels.definition + 1, ..levels };
        match (kind, datum) {
            (_, Datum::Null) => self.append_levels(kind, levels, first),
            (_, Datum::List(elements)) if elements.is_empty() => self.append_levels(kind, present, first),
            (_, Datum::List(elements)) => {
                let mut levels = Levels { definition: present.definition + 1, depth: levels.depth + 1, ..levels };
                let mut end = first;
                for element in elements {
                    end = self.shred_element(kind, element, levels, first);
                    levels.repetition = levels.depth;
                }
                end
            }
            (Type::Struct(fields), datum) => self.shred_fields(fields, datum, present, first),
            (_, value) => {
                self.buffered_bytes +=
                    size_of::<Datum>() + if let Datum::Bytes(bytes) = &value { bytes.len() } else { 0 };
                self.columns[first].values.push(value);
                self.append_levels(kind, present, first)
            }
        }
    }

    fn shred_element(&mut self, container: &Type, element: Datum, levels: Levels, first: usize) -> usize {
        match (container, element) {
            (Type::Map(types), Datum::Struct(entry)) => {
                // The key is required, so it adds no definition level.
                let levels = [Levels { definition: levels.definition - 1, ..levels }, levels];
                let parts = types.iter().zip(entry).zip(levels);
                parts.fold(first, |next, ((kind, value), levels)| self.shred(kind, value, levels, next))
            }
            (Type::List(kind), element) => self.shred(kind, element, levels, first),
            _ => first,
        }
    }

    fn append_levels(&mut self, kind: &Type, levels: Levels, first: usize) -> usize {
        let end = first + kind.columns();
        for column in &mut self.columns[first..end] {
            column.definitions.push(levels.definition);
            column.repetitions.push(levels.repetition);
            self.buffered_bytes += 2 * size_of::<i16>();
        }
        end
    }

    fn flush(&mut self) -> Result<()> {
        macro_rules! write_as {
            ($writer:expr, $column:expr, $variant:ident, $convert:expr) => {
                write_column(
                    $writer,
                    $column,
                    |datum| if let Datum::$variant(it) = datum { Some($convert(it)) } else { None },
                )
            };
        }

        let mut group = self.file.next_row_group()?;
        for column in self.columns.iter_mut().map(std::mem::take) {
            let Some(mut writer) = group.next_column()? else { break };
            match writer.untyped() {
                ColumnWriter::BoolColumnWriter(typed) => write_as!(typed, column, Boolean, bool::from),
                ColumnWriter::Int32ColumnWriter(typed) => write_as!(typed, column, Int32, i32::from),
                ColumnWriter::Int64ColumnWriter(typed) => write_as!(typed, column, Int64, i64::from),
                ColumnWriter::FloatColumnWriter(typed) => write_as!(typed, column, Float, f32::from),
                ColumnWriter::DoubleColumnWriter(typed) => write_as!(typed, column, Double, f64::from),
                ColumnWriter::ByteArrayColumnWriter(typed) => write_as!(typed, column, Bytes, ByteArray::from),
                ColumnWriter::FixedLenByteArrayColumnWriter(typed) => write_as!(typed, column, Bytes, Into::into),
                ColumnWriter::Int96ColumnWriter(typed) => write_column(typed, column, |_| None),
            }?;

            writer.close()?;
        }

        self.buffered_bytes = 0;
        group.close().map(drop)
    }
}

fn write_column<T: DataType>(
    writer: &mut ColumnWriterImpl<'_, T>,
    column: Column,
    value: fn(Datum) -> Option<T::T>,
) -> Result<usize> {
    let values: Vec<_> = column.values.into_iter().filter_map(value).collect();
    writer.write_batch(&values, Some(&column.definitions), Some(&column.repetitions))
}

fn children(fields: &Fields) -> Result<Vec<TypePtr>> {
    fields.list.iter().map(|(name, kind)| node(name, kind, Repetition::OPTIONAL)).collect()
}

fn node(name: &str, kind: &Type, repetition: Repetition) -> Result<TypePtr> {
    let group = |name: &str, repetition, logical, fields| {
        let builder = Node::group_type_builder(name).with_repetition(repetition).with_logical_type(logical);
        builder.with_fields(fields).build().map(Arc::new)
    };
    let primitive = |physical, logical| {
        Node::primitive_type_builder(name, physical).with_repetition(repetition).with_logical_type(logical)
    };

    let builder = match kind {
        Type::Struct(fields) => return group(name, repetition, None, children(fields)?),
        Type::List(element) => {
            let list =
                group("list", Repetition::REPEATED, None, vec![node("element", element, Repetition::OPTIONAL)?])?;
            return group(name, repetition, Some(LogicalType::List), vec![list]);
        }
        Type::Map(types) => {
            let entry =
                vec![node("key", &types[0], Repetition::REQUIRED)?, node("value", &types[1], Repetition::OPTIONAL)?];
            let entries = group("key_value", Repetition::REPEATED, None, entry)?;
            return group(name, repetition, Some(LogicalType::Map), vec![entries]);
        }
        Type::Boolean => primitive(Physical::BOOLEAN, None),
        Type::Integer(64) => primitive(Physical::INT64, None),
        Type::Integer(bits) => primitive(Physical::INT32, Some(LogicalType::integer(*bits as i8, true))),
        Type::Float => primitive(Physical::FLOAT, None),
        Type::Double => primitive(Physical::DOUBLE, None),
        Type::Decimal(digits, scale) => {
            let precision = i32::from(*digits);
            let scale = i32::from(*scale);
            primitive(Physical::FIXED_LEN_BYTE_ARRAY, Some(LogicalType::decimal(scale, precision)))
                .with_length(decimal_bytes(*digits) as i32)
                .with_precision(precision)
                .with_scale(scale)
        }
        Type::String | Type::Unknown => primitive(Physical::BYTE_ARRAY, Some(LogicalType::String)),
        Type::Binary => primitive(Physical::BYTE_ARRAY, None),
        Type::Date => primitive(Physical::INT32, Some(LogicalType::Date)),
        Type::Timestamp => primitive(Physical::INT64, Some(LogicalType::timestamp(true, TimeUnit::MICROS))),
    };

    builder.build().map(Arc::new)
}
