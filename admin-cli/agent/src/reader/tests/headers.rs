//! `skipHeaderLines` when the program does or does not write its header again after a truncation.

use super::*;

const SKIP: &str = r#""skipHeaderLines": 2"#;
const HEADER: &str = "id\n--\n";

#[test]
fn only_a_repeated_header_is_skipped_after_a_truncation() {
    for (again, copy) in [("", true), ("", false), (HEADER, true), (HEADER, false)] {
        for mut scene in scenes("log", SKIP) {
            scene.append("log", &format!("{HEADER}0\n"));
            assert_eq!(scene.read(), "0\n");

            for number in 1..4 {
                if copy {
                    scene.copy("log", &format!("log.{number}"));
                }
                scene.replace_content("log", "");
                assert_eq!(scene.read(), "");

                let rows = format!("{number}a\n{number}b\n{number}c\n");
                let mut sent = String::new();
                for character in again.chars().chain(rows.chars()) {
                    scene.append("log", &character.to_string());
                    sent += &scene.read();
                }
                assert_eq!(sent, rows, "{again:?} {copy}");
            }
        }
    }
}

#[test]
fn unread_copies_keep_their_first_rows() {
    for (pattern, name) in [("app.log", "app.log.#"), ("*.log", "app.#.log"), ("app.log", "app.log-2025010#")] {
        for (again, is_read) in [("", true), ("", false), (HEADER, true), (HEADER, false)] {
            for mut scene in scenes(pattern, SKIP) {
                scene.append("app.log", if is_read { HEADER } else { "" });
                assert_eq!(scene.read(), "");
                scene.append("app.log", if is_read { "" } else { HEADER });

                for number in ["1", "2", "3"] {
                    scene.append("app.log", &format!("{number}\n"));
                    scene.copy("app.log", &name.replace('#', number));
                    scene.replace_content("app.log", again);
                }
                scene.append("app.log", "4\n");

                let sent = scene.read();
                let rows = std::collections::BTreeSet::from_iter(sent.lines());
                assert_eq!(Vec::from_iter(rows), ["1", "2", "3", "4"], "{name} {again:?} {is_read}");
            }
        }
    }
}

#[test]
fn a_first_start_at_the_end_learns_the_first_line() {
    for mut scene in scenes("log", SKIP) {
        scene.append("log", &format!("{HEADER}0\n"));
        scene.reader.tracker.scan(Initial::End);
        assert_eq!(scene.read(), "");

        scene.replace_content("log", "1\n");
        assert_eq!(scene.read(), "1\n");
    }
}

#[test]
fn a_new_file_may_have_another_header() {
    for mut scene in scenes("log", SKIP) {
        for day in ["1", "2", "3"] {
            scene.append("log", &format!("# day {day}\nid\n{day}\n"));
            assert_eq!(scene.read(), format!("{day}\n"));

            scene.rename("log", &format!("log.{day}"));
            scene.append("log", "");
            assert_eq!(scene.read(), "");
            scene.compress(&format!("log.{day}"));
            scene.remove(&format!("log.{day}"));
        }
    }
}

#[test]
fn a_row_never_becomes_the_header() {
    for mut scene in scenes("log", SKIP) {
        for (content, rows) in [(HEADER, ""), ("a\n1\n", "a\n1\n"), ("a\n2\n", "a\n2\n"), ("id\r\n--\r\n3\n", "3\n")] {
            scene.replace_content("log", content);
            assert_eq!(scene.read(), rows);
        }
    }
}

#[test]
fn an_empty_file_does_not_take_the_header_of_another_log() {
    for mut scene in scenes("*.csv", SKIP) {
        scene.append("orders.csv", "");
        assert_eq!(scene.read(), "");
        scene.append("orders_eu1.csv", "other\n--\n1\n");
        assert_eq!(scene.read(), "1\n");
        scene.append("orders.csv", &format!("{HEADER}2\n"));
        assert_eq!(scene.read(), "2\n");
    }
}

#[test]
fn a_copy_supplies_the_header_that_an_earlier_release_did_not_store() {
    let [_, mut scene] = scenes("log", SKIP);
    scene.append("log", &format!("{HEADER}0\n"));
    assert_eq!(scene.read(), "0\n");
    scene.stored.values_mut().for_each(|position| position.first_line = None);
    scene.reader.tracker = tracker(&scene.reader.flow, scene.stored.clone());

    scene.copy("log", "log.1");
    scene.replace_content("log", "1\n");
    assert_eq!(scene.read(), "1\n");
}

#[test]
fn a_truncated_file_that_was_then_replaced_keeps_its_first_rows() {
    for (name, is_compressed) in [("log.1", true), ("log-20250101", true), ("log.1", false)] {
        for again in ["", HEADER] {
            for mut scene in scenes("log", SKIP) {
                scene.append("log", &format!("{HEADER}before\n"));
                assert_eq!(scene.read(), "before\n");

                scene.replace_content("log", &format!("{again}1\n2\n3\n"));
                scene.copy("log", name);
                scene.remove("log");
                if is_compressed {
                    scene.compress(name);
                    scene.remove(name);
                }
                scene.append("log", &format!("{HEADER}4\n"));

                // A pass ends at an open file that it finds truncated.
                assert_eq!(scene.read() + &scene.read(), "1\n2\n3\n4\n", "{name} {is_compressed} {again:?}");
            }
        }
    }
}

#[test]
fn a_file_that_was_rotated_unseen_may_have_another_header() {
    for mut scene in scenes("log", SKIP) {
        scene.append("log.9", "# day 0\nid\n0\n");
        scene.append("log", "# day 1\nid\n1\n");
        assert_eq!(scene.read(), "0\n1\n");

        scene.remove("log.9");
        for (name, day) in [("log.2", 2), ("log.1", 3)] {
            scene.rename("log", name);
            scene.compress(name);
            scene.remove(name);
            scene.append("log", &format!("# day {day}\nid\n{day}\n"));
        }
        assert_eq!(scene.read(), "2\n3\n");
    }
}
