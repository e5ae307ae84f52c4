//! The classes of `\p{…}`. RE2/J knows the general categories and scripts of Unicode 6.0, by their exact names.

use std::collections::BTreeMap;
use std::sync::{LazyLock, OnceLock};

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};

const CATEGORIES: &str = "\
    C Cc Cf Co Cs L Ll Lm Lo Lt Lu M Mc Me Mn N Nd Nl No P Pc Pd Pe Pf Pi Po Ps S Sc Sk Sm So Z Zl Zp Zs";
const SCRIPTS: &str = "\
    Arabic Armenian Avestan Balinese Bamum Batak Bengali Bopomofo Brahmi Braille Buginese Buhid \
    Canadian_Aboriginal Carian Cham Cherokee Common Coptic Cuneiform Cypriot Cyrillic Deseret Devanagari \
    Egyptian_Hieroglyphs Ethiopic Georgian Glagolitic Gothic Greek Gujarati Gurmukhi Han Hangul Hanunoo Hebrew \
    Hiragana Imperial_Aramaic Inherited Inscriptional_Pahlavi Inscriptional_Parthian Javanese Kaithi Kannada \
    Katakana Kayah_Li Kharoshthi Khmer Lao Latin Lepcha Limbu Linear_B Lisu Lycian Lydian Malayalam Mandaic \
    Meetei_Mayek Mongolian Myanmar New_Tai_Lue Nko Ogham Ol_Chiki Old_Italic Old_Persian Old_South_Arabian \
    Old_Turkic Oriya Osmanya Phags_Pa Phoenician Rejang Runic Samaritan Saurashtra Shavian Sinhala Sundanese \
    Syloti_Nagri Syriac Tagalog Tagbanwa Tai_Le Tai_Tham Tai_Viet Tamil Telugu Thaana Thai Tibetan Tifinagh \
    Ugaritic Unknown Vai Yi";

/// Only these gain characters when case is ignored.
const CASED: [&str; 7] = ["Ll", "Lt", "Lu", "Mn", "Common", "Greek", "Inherited"];
/// RE2/J's table for `Ll` has only the letters with more than two cases, so `(?i)\p{Ll}` matches `K` but not `A`.
const OTHER_CASES_OF_LL: &str = "KS\u{c5}\u{1c4}\u{1c5}\u{1c7}\u{1c8}\u{1ca}\u{1cb}\u{1f1}\u{1f2}\u{345}\u{392}\u{395}\
    \u{398}\u{399}\u{39a}\u{39c}\u{3a0}\u{3a1}\u{3a3}\u{3a6}\u{3a9}\u{3f4}\u{1e60}\u{1e9e}\u{2126}\u{212a}\u{212b}";

/// A class is built when it is first used.
#[derive(Default)]
struct Entry {
    exact: OnceLock<ClassUnicode>,
    any_case: OnceLock<ClassUnicode>,
}

static CLASSES: LazyLock<BTreeMap<&str, Entry>> =
    LazyLock::new(|| names().map(|name| (name, Entry::default())).collect());

pub fn names() -> impl Iterator<Item = &'static str> {
    CATEGORIES.split(' ').chain(SCRIPTS.split(' ')).chain(["Any"])
}

pub fn class(name: &str, ignore_case: bool) -> Option<&'static ClassUnicode> {
    let entry = CLASSES.get(name)?;
    let exact = entry.exact.get_or_init(|| build(name));
    if !ignore_case || !CASED.contains(&name) {
        return Some(exact);
    }

    Some(entry.any_case.get_or_init(|| {
        let mut class = exact.clone();
        if name == "Ll" {
            class.union(&of_chars(OTHER_CASES_OF_LL));
        } else {
            class.case_fold_simple();
        }
        class
    }))
}

fn build(name: &str) -> ClassUnicode {
    let source = match name {
        "Any" => r"\p{Any}".to_owned(),
        // Surrogates.
        "Cs" => return ClassUnicode::empty(),
        "Unknown" => r"\p{Co}".to_owned(),
        _ if CATEGORIES.split(' ').any(|category| category == name) => {
            format!(r"[\p{{gc={name}}}&&\p{{age=6.0}}&&\P{{Cn}}]")
        }
        _ => format!(r"[\p{{sc={name}}}&&\p{{age=6.0}}]"),
    };

    match regex_syntax::parse(&source).expect("the name is known").into_kind() {
        HirKind::Class(Class::Unicode(class)) => class,
        // A class of one character.
        HirKind::Literal(literal) => of_chars(&String::from_utf8_lossy(&literal.0)),
        _ => ClassUnicode::empty(),
    }
}

fn of_chars(text: &str) -> ClassUnicode {
    ClassUnicode::new(text.chars().map(|c| ClassUnicodeRange::new(c, c)))
}
