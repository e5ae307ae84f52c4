//! The columns of an Avro schema.

use super::logical::Logical;
use super::model::{AvroSchema, Kind, TypeId};
use crate::shape::{MAX_DECIMAL_PRECISION, Shape, ShapeBuilder};

impl AvroSchema {
    pub fn shape(&self) -> Shape {
        self.shape_of(self.root, &mut ShapeBuilder::new())
    }

    fn shape_of(&self, id: TypeId, builder: &mut ShapeBuilder<TypeId>) -> Shape {
        let own = &self.types[id];
        match (own.logical, &own.kind) {
            (Some(Logical::Decimal { precision, scale }), _) if precision <= MAX_DECIMAL_PRECISION => {
                Shape::Decimal { precision, scale }
            }
            (Some(Logical::Decimal { .. }), _) => Shape::Any,
            (Some(Logical::Date), _) => Shape::Date,
            (Some(Logical::Timestamp(digits)), _) => Shape::Timestamp(digits),
            (Some(Logical::LocalTimestamp(digits)), _) => Shape::LocalTimestamp(digits),
            (Some(Logical::Uuid | Logical::Time(_)), _) | (_, Kind::String | Kind::Enum { .. }) => Shape::Text,
            (_, Kind::Null) => Shape::Any,
            (_, Kind::Boolean) => Shape::Boolean,
            (_, Kind::Int) => Shape::Int,
            (_, Kind::Long) => Shape::Long,
            (_, Kind::Float) => Shape::Float,
            (_, Kind::Double) => Shape::Double,
            (_, Kind::Bytes | Kind::Fixed(_)) => Shape::Bytes,
            (_, Kind::Array(item)) => builder.nested(|builder| Shape::List(Box::new(self.shape_of(*item, builder)))),
            (_, Kind::Map(item)) => builder.nested(|builder| Shape::Map(Box::new(self.shape_of(*item, builder)))),
            (_, Kind::Union(branches)) => self.shape_of_union(id, branches, builder),
            (_, Kind::Record { fields, .. }) => {
                let fields = fields.iter().map(|(name, field)| (name.clone(), field.kind));
                builder.record(id, fields, |builder, kind| self.shape_of(kind, builder))
            }
        }
    }

    fn shape_of_union(&self, id: TypeId, branches: &[TypeId], builder: &mut ShapeBuilder<TypeId>) -> Shape {
        let values = branches.iter().copied().filter(|branch| !matches!(self.types[*branch].kind, Kind::Null));
        let (labelled, plain): (Vec<_>, Vec<_>) = values.partition(|branch| self.is_labelled(&self.types[id], *branch));

        if labelled.is_empty() {
            plain.into_iter().map(|branch| self.shape_of(branch, builder)).reduce(Shape::merge).unwrap_or(Shape::Any)
        } else if plain.is_empty() {
            let fields = labelled.into_iter().map(|branch| (self.types[branch].full_name(), branch));
            builder.record(id, fields, |builder, branch| self.shape_of(branch, builder))
        } else {
            Shape::Any
        }
    }
}
