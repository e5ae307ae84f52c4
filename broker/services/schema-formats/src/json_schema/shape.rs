//! The columns of a JSON Schema: its declared properties.

use super::model::{JsonSchema, Kind, NodeId};
use crate::shape::{Shape, ShapeBuilder};

/// The subschemas that one shape may visit. A few `$ref`s can stand for very many.
const MAX_VISITS: usize = 10_000;
/// Levels of `allOf`, `anyOf` and `oneOf` directly inside each other.
const MAX_COMBINED_DEPTH: usize = 4;

impl JsonSchema {
    pub fn shape(&self) -> Shape {
        self.shape_of(self.root, 0, &mut 0, &mut ShapeBuilder::new())
    }

    fn shape_of(&self, id: NodeId, combined: usize, visits: &mut usize, builder: &mut ShapeBuilder<NodeId>) -> Shape {
        *visits += 1;
        match self.kind(id) {
            _ if *visits > MAX_VISITS || combined > MAX_COMBINED_DEPTH => Shape::Any,
            Kind::Boolean => Shape::Boolean,
            Kind::String { .. } => Shape::Text,
            Kind::Number { is_integer: true, .. } => Shape::Long,
            Kind::Number { .. } => Shape::Double,
            Kind::Array { prefix, rest, .. } if prefix.is_empty() => {
                builder.nested(|builder| Shape::List(Box::new(self.shape_of(*rest, 0, visits, builder))))
            }
            Kind::Object(object) => {
                let properties = object.properties.iter().map(|(name, property)| (name.clone(), *property));
                builder.record(self.target(id), properties, |builder, it| self.shape_of(it, 0, visits, builder))
            }
            Kind::AllOf(parts) => {
                let shapes = parts.iter().map(|part| self.shape_of(*part, combined + 1, visits, builder));
                shapes.filter(|shape| *shape != Shape::Any).reduce(Shape::merge).unwrap_or(Shape::Any)
            }
            Kind::AnyOf(branches) | Kind::OneOf(branches) => {
                let values = branches.iter().filter(|branch| !matches!(self.kind(**branch), Kind::Null));
                let shapes = values.map(|branch| self.shape_of(*branch, combined + 1, visits, builder));
                shapes.reduce(Shape::merge).unwrap_or(Shape::Any)
            }
            _ => Shape::Any,
        }
    }
}
