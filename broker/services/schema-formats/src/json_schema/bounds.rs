//! The keywords that bound a number or a size.

#[derive(Debug)]
pub struct Bound {
    /// The type that it applies to.
    pub of: &'static str,
    pub keyword: &'static str,
    pub is_upper: bool,
    /// The kinds of difference.
    pub added: &'static str,
    pub tightened: &'static str,
}

const fn upper(of: &'static str, keyword: &'static str, added: &'static str, tightened: &'static str) -> Bound {
    Bound { of, keyword, is_upper: true, added, tightened }
}

const fn lower(of: &'static str, keyword: &'static str, added: &'static str, tightened: &'static str) -> Bound {
    Bound { of, keyword, is_upper: false, added, tightened }
}

pub static BOUNDS: [Bound; 12] = [
    upper("string", "maxLength", "MAX_LENGTH_ADDED", "MAX_LENGTH_DECREASED"),
    lower("string", "minLength", "MIN_LENGTH_ADDED", "MIN_LENGTH_INCREASED"),
    upper("number", "maximum", "MAXIMUM_ADDED", "MAXIMUM_DECREASED"),
    lower("number", "minimum", "MINIMUM_ADDED", "MINIMUM_INCREASED"),
    upper("number", "exclusiveMaximum", "EXCLUSIVE_MAXIMUM_ADDED", "EXCLUSIVE_MAXIMUM_DECREASED"),
    lower("number", "exclusiveMinimum", "EXCLUSIVE_MINIMUM_ADDED", "EXCLUSIVE_MINIMUM_INCREASED"),
    upper("object", "maxProperties", "MAX_PROPERTIES_ADDED", "MAX_PROPERTIES_DECREASED"),
    lower("object", "minProperties", "MIN_PROPERTIES_ADDED", "MIN_PROPERTIES_INCREASED"),
    upper("array", "maxItems", "MAX_ITEMS_ADDED", "MAX_ITEMS_DECREASED"),
    lower("array", "minItems", "MIN_ITEMS_ADDED", "MIN_ITEMS_INCREASED"),
    upper("array", "maxContains", "MAX_CONTAINS_ADDED", "MAX_CONTAINS_DECREASED"),
    lower("array", "minContains", "MIN_CONTAINS_ADDED", "MIN_CONTAINS_INCREASED"),
];
