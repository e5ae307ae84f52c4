//! `verdicts.jsonl` has what RE2/J 1.8 says about each pattern. `Verdicts.java` writes it.

use serde::Deserialize;

use super::*;

#[derive(Deserialize)]
struct Verdict {
    pattern: String,
    /// `None` if the pattern is invalid.
    matches: Option<BTreeSet<String>>,
}

/// The first line has the names, and each further one a verdict. Returns the differences.
fn compare(table: &str) -> Vec<String> {
    let mut lines = table.lines();
    let names: BTreeSet<String> = serde_json::from_str(lines.next().unwrap()).unwrap();
    let topics: BTreeSet<String> = names.iter().filter(|name| name.is_ascii()).cloned().collect();
    let mut differences = Vec::new();

    for line in lines {
        let Verdict { pattern, matches } = serde_json::from_str(line).unwrap();
        for (compiled, names) in [(whole(&pattern), &names), (of_topics(&pattern, None), &topics)] {
            let expected = matches.as_ref().map(|matches| Vec::from_iter(matches.intersection(names)));
            let found =
                compiled.ok().map(|compiled| Vec::from_iter(names.iter().filter(|name| compiled.is_match(name))));
            if found != expected {
                differences.push(format!("{pattern:?}: {found:?} instead of {expected:?}"));
            }
        }
    }
    differences
}

/// `RE2J_VERDICTS` names a larger table to check instead.
#[test]
fn patterns_mean_what_they_mean_in_re2j() {
    let larger = std::env::var("RE2J_VERDICTS").ok().map(|path| std::fs::read_to_string(path).unwrap());
    let differences = compare(larger.as_deref().unwrap_or(include_str!("verdicts.jsonl")));
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn every_unicode_class_exists() {
    for name in unicode::names() {
        assert!(whole(&format!(r"\p{{{name}}}(?i)\P{{{name}}}")).is_ok(), "{name}");
    }
}

#[test]
fn the_longest_names_and_lists_fit() {
    for pattern in [r"[\w.-]{1,249}", r"\pL{1,249}", r"(?i)[^/]{1000}|.{249}"] {
        assert!(of_topics(pattern, None).unwrap().is_match(&"a".repeat(249)), "{pattern}");
    }
    assert!(whole(".{1,1000}").unwrap().is_match("é"));

    let list = Vec::from_iter((0..2_000).map(|number| format!(r"orders\.{number}"))).join("|");
    for pattern in [format!("(?i){list}"), list] {
        assert!(of_topics(&pattern, None).unwrap().is_match("orders.1999"));
    }
}

#[test]
fn memory_and_stack_are_bounded() {
    let nested = |depth: usize| format!("{}a{}", "(b|c".repeat(depth), ")".repeat(depth));
    assert!(whole(&nested(100)).unwrap().is_match("ccb"));
    assert!(whole("((((^|$){1000}){1000}){1000}){1000}").unwrap().is_match(""));

    for (pattern, reason) in [
        ("a".repeat(MAX_PATTERN_BYTES + 1), "32767 bytes"),
        (nested(101), "100 deep"),
        ("(".repeat(30_000), "100 deep"),
        (format!("a{}", "*(?i)".repeat(5_000)), "100 deep"),
        ("((a{1000}){1000}){1000}".to_owned(), "bytes of memory"),
        (r"(([^\x00-\x{10ffff}]{1000}){1000}){1000}".to_owned(), "bytes of memory"),
        (r"\pL".repeat(10_000), "too many"),
        (format!("(?i){}", r"[\x00-\x{10ffff}]".repeat(1_000)), "too many"),
    ] {
        let error = whole(&pattern).unwrap_err();
        assert_eq!(error.code, ErrorCode::InvalidRegularExpression);
        assert!(error.message.contains(reason), "{pattern:.40}: {}", error.message);
    }
}

#[test]
fn a_stored_pattern_of_the_former_syntax_keeps_its_meaning() {
    let matched = BTreeSet::from(["ab".to_owned()]);
    for refused in ["(?x) a [bc]", r"a\p{Lowercase}", r"\u0061[bc]{1,2000}"] {
        assert!(of_topics(refused, None).is_err(), "{refused}");
        assert!(of_topics(refused, Some(&BTreeSet::new())).unwrap().is_match("ac"), "{refused}");
        assert!(stored(refused).unwrap().is_match("ac"), "{refused}");
    }

    // In RE2, a literal bracket follows the class.
    let intersection = "a[a-z&&[^x]]";
    assert!(!of_topics(intersection, None).unwrap().is_match("ab"));
    let kept = of_topics(intersection, Some(&matched)).unwrap();
    assert_eq!(["ab", "ac", "ax"].map(|name| kept.is_match(name)), [true, true, false]);

    assert!(of_topics(r"\Qa\E.", Some(&matched)).unwrap().is_match("ac"));
    assert!(of_topics("a)|(b", Some(&matched)).is_err());
}
