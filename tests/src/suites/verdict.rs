//! Compares a suite's results with the expected ones.

use std::collections::BTreeMap;
use std::fmt;

/// The expected result of an outside test whose own timing decides whether it passes.
pub(super) const EITHER: &str = "either";

/// One test's result, as a suite prints it or as the list expects it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Line {
    pub result: String,
    pub detail: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Pass,
    Fail,
    Skip,
    ExpectedFailure,
    /// The test ran, and either result is accepted.
    NotJudged,
}

/// Displays as `name TAB verdict TAB detail`, which `tests/runner` reads.
#[derive(Debug)]
pub struct Row {
    pub name: String,
    pub verdict: Verdict,
    pub detail: String,
}

impl Row {
    pub fn failure(name: impl Into<String>, detail: impl Into<String>) -> Row {
        Row { name: name.into(), verdict: Verdict::Fail, detail: detail.into() }
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = match self.verdict {
            Verdict::Pass => "pass",
            Verdict::Fail => "fail",
            Verdict::Skip => "skip",
            Verdict::ExpectedFailure => "xfail",
            Verdict::NotJudged => EITHER,
        };
        write!(f, "{}\t{verdict}\t{}", self.name, self.detail.replace('\n', " "))
    }
}

/// A name that appears more than once passes when all of its lines do.
pub(super) fn parse(text: &str) -> BTreeMap<String, Line> {
    let mut out: BTreeMap<String, Line> = BTreeMap::new();
    for line in text.lines().filter(|l| !l.starts_with('#')) {
        let mut cells = line.splitn(3, '\t');
        let (Some(name), Some(result)) = (cells.next(), cells.next()) else {
            continue;
        };
        let new = Line { result: result.to_owned(), detail: cells.next().unwrap_or("").to_owned() };
        let worse = out.get(name).is_none_or(|old| old.result == "pass" || (old.result != "fail" && result == "fail"));
        if worse {
            out.insert(name.to_owned(), new);
        }
    }
    out
}

/// Expects every test of `got` to pass.
pub(super) fn all_passing(got: &BTreeMap<String, Line>) -> BTreeMap<String, Line> {
    got.keys().map(|name| (name.clone(), Line { result: "pass".to_owned(), detail: String::new() })).collect()
}

/// Any result that differs from the list is a failure, including a new skip or a new pass.
pub(super) fn compare(got: &BTreeMap<String, Line>, expected: &BTreeMap<String, Line>) -> Vec<Row> {
    let ran = got.iter().map(|(name, line)| {
        let Some(listed) = expected.get(name) else {
            return Row::failure(name, format!("{}, not in the list: {}", line.result, line.detail));
        };
        let verdict = match (line.result.as_str(), listed.result.as_str()) {
            ("pass", "pass") => Verdict::Pass,
            ("skip", "skip") => Verdict::Skip,
            // The conformance run prints `xfail` for a case with an accepted difference.
            ("fail", "fail") | ("xfail", "pass") => Verdict::ExpectedFailure,
            ("pass" | "fail", EITHER) => Verdict::NotJudged,
            (result, wanted) => return Row::failure(name, format!("{result} instead of {wanted}: {}", line.detail)),
        };
        Row { name: name.clone(), verdict, detail: listed.detail.clone() }
    });
    let absent = expected.keys().filter(|name| !got.contains_key(*name));
    ran.chain(absent.map(|name| Row::failure(name, "did not run"))).collect()
}

#[cfg(test)]
mod tests {
    use super::Verdict::*;
    use super::*;

    fn verdicts(got: &str, expected: &str) -> Vec<Verdict> {
        compare(&parse(got), &parse(expected)).iter().map(|row| row.verdict).collect()
    }

    #[test]
    fn only_an_expected_pass_counts_as_a_pass() {
        assert_eq!(
            verdicts("a\tpass\nb\tskip\nc\tfail\nd\tpass\ne\tfail", "a\tpass\nb\tskip\nc\tfail\nd\teither\ne\teither"),
            [Pass, Skip, ExpectedFailure, NotJudged, NotJudged]
        );
    }

    #[test]
    fn any_change_is_a_failure() {
        assert_eq!(
            verdicts("a\tskip\nb\tskip\nc\tpass\nnew\tpass", "a\tpass\nb\teither\nc\tfail\ngone\tpass"),
            [Fail; 5]
        );
    }

    #[test]
    fn a_repeated_name_passes_only_if_all_its_lines_pass() {
        assert_eq!(parse("a\tpass\t\na\tfail\tx\na\tpass\t\n")["a"].result, "fail");
    }
}
