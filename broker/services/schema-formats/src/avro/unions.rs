//! Which branch of a union a JSON text or number means. A value of any other branch has that branch's name as a label.

use super::logical::Logical;
use super::model::{Kind, Overlap, Type, TypeId};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Literal {
    Text,
    Integer,
    Fraction,
}

impl Literal {
    const ALL: [Literal; 3] = [Literal::Text, Literal::Integer, Literal::Fraction];

    pub fn of(json: &str) -> Option<Literal> {
        match json.as_bytes().first()? {
            b'"' => Some(Literal::Text),
            b'-' | b'0'..=b'9' if json.contains(['.', 'e', 'E']) => Some(Literal::Fraction),
            b'-' | b'0'..=b'9' => Some(Literal::Integer),
            _ => None,
        }
    }

    /// Lower for a type that holds the literal more exactly. `None` unless the type is printed so, or holds it as a number.
    pub fn rank(self, branch: &Type) -> Option<u8> {
        let is_text = self == Literal::Text;

        match (&branch.kind, branch.logical) {
            (_, Some(Logical::Decimal { .. })) => Some(1),
            (Kind::String | Kind::Enum { .. }, _) => is_text.then_some(0),
            (Kind::Bytes | Kind::Fixed(_), _) => is_text.then_some(1),
            (Kind::Int | Kind::Long, Some(_)) => (self != Literal::Fraction).then_some(1),
            (Kind::Int | Kind::Long, None) => (self == Literal::Integer).then_some(0),
            (Kind::Double, _) => Some(2),
            (Kind::Float, _) => Some(3),
            _ => None,
        }
    }
}

impl Overlap {
    pub fn of(types: &[Type], branches: &[TypeId]) -> Option<Box<Overlap>> {
        let ranked =
            Literal::ALL.map(|literal| branches.iter().filter_map(move |id| Some((literal.rank(&types[*id])?, *id))));
        if ranked.iter().all(|branches| branches.clone().count() < 2) {
            return None;
        }

        Some(Box::new(Overlap {
            unlabelled: ranked.map(|branches| branches.min_by_key(|(rank, _)| *rank).map(|(_, id)| id)),
            labels: branches.iter().map(|id| types[*id].full_name()).collect(),
        }))
    }

    /// Whether `json` alone may be read as another branch. An object can look like a label.
    pub fn needs_label(&self, branch: TypeId, json: &str) -> bool {
        if let Some(literal) = Literal::of(json) {
            return self.unlabelled[literal as usize] != Some(branch);
        }

        let first_member = json.strip_prefix("{\"").and_then(|rest| rest.split_once('"'));
        first_member.is_some_and(|(name, _)| self.labels.contains(name))
    }
}
