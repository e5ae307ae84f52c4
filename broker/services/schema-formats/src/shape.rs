//! The type of a decoded record, from which SQL and Parquet take their columns.

use indexmap::IndexMap;

/// Deeper values are JSON text, and so are those beyond this many fields.
const MAX_DEPTH: usize = 8;
const MAX_FIELDS: usize = 1000;
/// The most digits that Flink and Hive store.
pub(crate) const MAX_DECIMAL_PRECISION: u32 = 38;

/// The members that the decoder adds to a Protobuf message: the types that it may have, and the fields that its type lacks.
pub(crate) const AMBIGUOUS: &str = "@ambiguous";
pub(crate) const UNKNOWN: &str = "@unknown";

/// Every value may also be null.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Shape {
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Decimal {
        precision: u32,
        scale: u32,
    },
    Text,
    /// In base64.
    Bytes,
    Date,
    /// ISO 8601 in UTC, with up to this many digits after the seconds.
    Timestamp(u32),
    /// As above, without a zone.
    LocalTimestamp(u32),
    List(Box<Shape>),
    /// With text keys.
    Map(Box<Shape>),
    Record(IndexMap<String, Shape>),
    /// Any value, as its text.
    Any,
}

impl Shape {
    /// A shape that holds the values of both.
    #[must_use]
    pub fn merge(self, other: Shape) -> Shape {
        match (self, other) {
            (own, other) if own == other => own,
            (Shape::Int | Shape::Long, Shape::Int | Shape::Long) => Shape::Long,
            (Shape::Int | Shape::Float | Shape::Double, Shape::Int | Shape::Float | Shape::Double) => Shape::Double,
            (Shape::Decimal { precision, scale }, Shape::Decimal { precision: other, scale: same })
                if scale == same =>
            {
                Shape::Decimal { precision: precision.max(other), scale }
            }
            (Shape::Timestamp(own), Shape::Timestamp(other)) => Shape::Timestamp(own.max(other)),
            (Shape::List(own), Shape::List(other)) => Shape::List(Box::new(own.merge(*other))),
            (Shape::Map(own), Shape::Map(other)) => Shape::Map(Box::new(own.merge(*other))),
            (Shape::Record(mut own), Shape::Record(other)) => {
                for (name, shape) in other {
                    let field = own.entry(name).or_insert_with(|| shape.clone());
                    *field = std::mem::replace(field, Shape::Any).merge(shape);
                }
                Shape::Record(own)
            }
            _ => Shape::Any,
        }
    }
}

/// What a record's JSON is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// It is shown, and may be encoded again.
    Text,
    /// It fills the columns of its [`Shape`].
    Columns,
}

/// Bounds a shape, because a few named types can describe a huge tree. `K` identifies a record type.
pub(crate) struct ShapeBuilder<K> {
    open_records: Vec<K>,
    depth: usize,
    fields: usize,
}

impl<K: PartialEq> ShapeBuilder<K> {
    pub fn new() -> ShapeBuilder<K> {
        ShapeBuilder { open_records: Vec::new(), depth: 0, fields: 0 }
    }

    pub fn nested(&mut self, build: impl FnOnce(&mut Self) -> Shape) -> Shape {
        if self.depth > MAX_DEPTH {
            return Shape::Any;
        }

        self.depth += 1;
        let shape = build(self);
        self.depth -= 1;
        shape
    }

    /// A record inside itself is [`Shape::Any`], and so is one without fields.
    pub fn record<T>(
        &mut self,
        key: K,
        fields: impl ExactSizeIterator<Item = (String, T)>,
        mut build: impl FnMut(&mut Self, T) -> Shape,
    ) -> Shape {
        let is_too_wide = self.depth > 0 && self.fields + fields.len() > MAX_FIELDS;
        if fields.len() == 0 || is_too_wide || self.open_records.contains(&key) {
            return Shape::Any;
        }

        self.fields += fields.len();
        self.open_records.push(key);
        let shape = self.nested(|own| Shape::Record(fields.map(|(name, field)| (name, build(own, field))).collect()));
        self.open_records.pop();
        shape
    }
}
