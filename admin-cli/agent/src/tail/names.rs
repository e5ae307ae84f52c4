//! The names that rotation gives to a file.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use glob::Pattern;
use regex::Regex;

/// The digits of `YYYYMMDD`.
const DATE_DIGITS: usize = 8;

pub static NUMBER: LazyLock<Regex> = LazyLock::new(|| Regex::new("[0-9]+").expect("the pattern is valid"));

/// A month or a day, or seconds since 1970.
const DATE_START: &str = r"((19|20)\d\d[._-]?[01]\d|\d\d[._-]\d\d[._-]\d\d|\d{10})";

/// A suffix with a date. A time or a counter may follow.
static DATE: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(&format!(r"(?-u)^[._-]?{DATE_START}[\d._:+TZ-]*$")).expect("the pattern is valid"));

/// A date and its time, anywhere in a path.
static DATE_IN_PATH: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(&format!(r"(?-u){DATE_START}([._:T-]?\d\d)*")).expect("the pattern is valid"));

/// A whole day, as the first group. A number after it may be an hour or an id.
static DAY: LazyLock<Regex> = LazyLock::new(|| {
    let day = r"(19|20)[0-9]{2}[._-]?[01][0-9][._-]?[0-3][0-9]|([0-3][0-9][._-]){2}(19|20)[0-9]{2}";
    Regex::new(&format!("({day})([^0-9]|$)")).expect("the pattern is valid")
});

/// Removes a rotation number such as `.1`, or a date such as `-20240131` or `.2024-01-31-09`.
pub fn before_rotation(name: &str) -> Option<&str> {
    let digits = |text: &str| text.bytes().filter(u8::is_ascii_digit).count();
    let dashed = name.trim_end_matches(|c: char| c.is_ascii_digit() || c == '-' || c == '_').len();
    let from = if name[..dashed].ends_with('.') { dashed - 1 } else { dashed + name[dashed..].find('-')? };
    let (base, suffix) = name.split_at(from);
    let numbered = suffix.starts_with('.') && suffix.len() > 1 && digits(suffix) == suffix.len() - 1;
    (!base.is_empty() && (numbered || digits(suffix) >= DATE_DIGITS)).then_some(base)
}

/// The names that a logging library may have rotated to `name`, which is given without `.gz`.
pub fn before_archiving(name: &str, gzip: bool) -> impl Iterator<Item = String> {
    let (stem, extension) = split_extension(name);
    let backup = [".old", ".bak"].contains(&extension).then(|| stem.to_owned());

    let first = stem.trim_end_matches(|c: char| c.is_ascii_digit() || "._:+TZ-".contains(c)).len().max(1);
    let stamped = (first..stem.len()).filter_map(move |at| {
        let (base, stamp) = stem.split_at_checked(at)?;
        let is_counter = stamp.strip_prefix(['.', '-', '_']).is_some_and(|number| number.parse::<u32>().is_ok());
        // `worker-2.log` may be another process's log, unlike `worker-2.log.gz` and `worker.log-2`.
        let is_unambiguous = gzip || extension.is_empty() && base.contains('.');
        (is_counter && is_unambiguous || DATE.is_match(stamp)).then(|| format!("{base}{extension}"))
    });
    stamped.chain(backup)
}

/// The names that any known scheme may have rotated to `name`, which may end in `.gz`.
pub fn live_names(name: &str) -> impl Iterator<Item = String> {
    before_any_rotation(name, name.ends_with(".gz"))
}

/// As [`live_names`], but any number before the extension counts. The name alone then proves no rotation.
pub fn possible_live_names(name: &str) -> impl Iterator<Item = String> {
    before_any_rotation(name, true)
}

fn before_any_rotation(name: &str, with_counters: bool) -> impl Iterator<Item = String> {
    let plain = name.strip_suffix(".gz").unwrap_or(name);
    before_rotation(plain).map(str::to_owned).into_iter().chain(before_archiving(plain, with_counters))
}

/// If `name` is a live name with one 0 raised, it has `#` for that number. `java.util.logging` renames `app.0.log` to
/// `app.1.log`.
pub fn generation_scheme(name: &str, is_live: impl Fn(&str) -> bool) -> Option<String> {
    NUMBER.find_iter(name).filter(|number| number.as_str() != "0").find_map(|number| {
        let with = |replacement| format!("{}{replacement}{}", &name[..number.start()], &name[number.end()..]);
        is_live(&with('0')).then(|| with('#'))
    })
}

/// What the files of one dated log have in common: the name without its day, rotation number and `.gz`. `None` for a name
/// without a day.
pub fn without_day(name: &str) -> Option<String> {
    let day = DAY.captures_iter(name).last()?.get(1)?;
    let rest = name[day.end()..].trim_end_matches(".gz");
    let unnumbered = rest.rsplit_once('.').filter(|(_, number)| number.len() <= 2 && number.parse::<u8>().is_ok());

    Some(format!("{}\0{}", &name[..day.start()], unnumbered.map_or(rest, |(before, _)| before)))
}

/// Matches the names that keep the numbers in the stem of `pattern`, once a space is appended to them. `None` if that stem
/// has no number.
pub fn numbered_stem(pattern: &str) -> Option<Pattern> {
    let (stem, _) = split_extension(pattern.strip_suffix(".*").unwrap_or(pattern));
    if !stem.contains(|c: char| c.is_ascii_digit()) {
        return None;
    }

    let before = if stem.starts_with(|c: char| c.is_ascii_digit() || c == '[' || c == '*') { "" } else { "*" };
    let after = match stem.chars().next_back()? {
        '*' => "",
        '0'..='9' | ']' => "[!0-9]*",
        _ => "*",
    };
    Pattern::new(&format!("{before}{stem}{after}")).ok()
}

/// A number is not an extension.
fn split_extension(name: &str) -> (&str, &str) {
    let dot = name.rfind('.').filter(|dot| name[dot + 1..].starts_with(|c: char| c.is_ascii_alphabetic()));
    name.split_at(dot.unwrap_or(name.len()))
}

/// Whether rotation may have made `copy` from `source`. It never changes a date. It changes the rest of a name only by
/// renaming, which makes no new file unless compression follows.
pub fn may_rotate_to(source: &Path, copy: &Path) -> bool {
    let copy_path = copy.to_string_lossy();
    let keeps_dates = DATE_IN_PATH.find_iter(&source.to_string_lossy()).all(|date| copy_path.contains(date.as_str()));

    let source_name = source.file_name().unwrap_or_default().to_string_lossy();
    let copy_name = copy.file_name().unwrap_or_default().to_string_lossy();
    let (stem, _) = split_extension(source_name.trim_end_matches(".gz"));
    let is_digit = |c: char| c.is_ascii_digit();
    let continues_number = |rest: &str| stem.ends_with(is_digit) && rest.starts_with(is_digit);
    let keeps_stem = copy_name.split_once(stem).is_some_and(|(_, rest)| !continues_number(rest));

    keeps_dates && (keeps_stem || copy_name.ends_with(".gz"))
}

/// Whether `path` has the stem of `live`, and a number added to its name or directory.
pub fn adds_number(live: &Path, path: &Path) -> bool {
    let stem = live.file_stem().unwrap_or_default().to_string_lossy();
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.contains(&*stem) && digits(path) > digits(live)
}

fn digits(path: &Path) -> usize {
    path.as_os_str().as_encoded_bytes().iter().filter(|byte| byte.is_ascii_digit()).count()
}

/// What the names of one rotation scheme have in common: the path without `.gz`, and with 0 for each number in its last
/// component.
pub fn without_numbers(path: &Path) -> PathBuf {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let mut scheme = String::new();
    for c in name.trim_end_matches(".gz").chars() {
        if !c.is_ascii_digit() {
            scheme.push(c);
        } else if !scheme.ends_with('0') {
            scheme.push('0');
        }
    }
    path.with_file_name(scheme)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_dates_are_rotation_suffixes() {
        for name in ["app2.1", "app2.12", "app2-20240131", "app2.2024-01-31", "app2-2024-01-31_09"] {
            assert_eq!(before_rotation(name), Some("app2"), "{name}");
        }
        for name in ["app", "app2", "worker-2", "app.", ".1", "app-20240131.log", "20240131", "app.1-2"] {
            assert_eq!(before_rotation(name), None, "{name}");
        }
    }

    #[test]
    fn the_files_of_a_dated_log_differ_only_in_day_and_rotation_number() {
        for (first, second, expected) in [
            ("app-2027-01-08.log", "app-2027-01-09.log.2.gz", true),
            ("app-2027-01-09-01.log", "app-2027-01-09-02.log", false),
            ("app-2027-01-09_100001.log", "app-2027-01-10_100002.log", false),
            ("app-31-01-2027.log", "app-01-02-2027.log", true),
            ("app-2027-01-08-8080.log", "app-2027-01-09-8080.log", true),
            ("app-2027-01-09-8080.log", "app-2027-01-09-8081.log", false),
            ("app-20270109.1234.log", "app-20270109.1235.log", false),
            ("app-20270109-12345.log", "app-20270109-12346.log", false),
            ("app-20270109.log.8080", "app-20270109.log.8081", false),
            ("web1-20270109.log", "web2-20270109.log", false),
        ] {
            assert_eq!(without_day(first).unwrap() == without_day(second).unwrap(), expected, "{first} {second}");
        }
    }

    #[test]
    fn rotation_keeps_dates_and_renumbers_only_what_it_compresses() {
        for (source, copy, expected) in [
            ("app.log", "old/app.log.1", true),
            ("app.log", "app20250131.log", true),
            ("app.log", "archive-1.log.gz", true),
            ("app.log.1", "app.log.2.gz", true),
            ("app.log.1.gz", "app.log.1", true),
            ("app.log-20250131", "old/app.log-20250131.gz", true),
            ("app-2025-01-31.1.log", "app-2025-01-31.2.log.gz", true),
            ("app.log", "other.log.1", false),
            ("app.log.1", "app.log.2", false),
            ("app.log.1", "app.log.10", false),
            ("app.log.2025-01-31T08", "app.log.2025-01-31T09.gz", false),
            ("2025-01-30/app.log", "2025-01-31/app.log", false),
        ] {
            assert_eq!(may_rotate_to(Path::new(source), Path::new(copy)), expected, "{source} {copy}");
        }
    }
}
