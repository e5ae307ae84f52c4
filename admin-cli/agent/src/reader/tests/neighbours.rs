//! Other logs whose names or first lines resemble those of a followed file.

use super::*;

#[test]
fn a_learned_name_excludes_logs_with_another_number() {
    for rotated in ["old/@.log.#", "@.#.log", "old/@.#.log", "@.log.#.txt", "old/@_#.txt"] {
        for (own, other) in [("tenant1", "tenant2"), ("tenant1", "tenant11"), ("1", "2"), ("db1-slow", "db2-slow")] {
            for mut scene in scenes(&format!("{own}.log"), "") {
                fs::create_dir(scene.path("old")).unwrap();
                let live = format!("{own}.log");
                scene.append(&live, "0\n");
                assert_eq!(scene.read(), "0\n");

                for number in ["1", "2"] {
                    let name = rotated.replace('#', number);
                    scene.append(&live, &format!("{number}\n"));
                    scene.rename(&live, &name.replace('@', own));
                    scene.append(&name.replace('@', other), "other\n");
                    assert_eq!(scene.read(), format!("{number}\n"), "{name} {own} {other}");
                }
            }
        }
    }
}

#[test]
fn a_new_log_keeps_the_first_line_that_it_shares_with_a_truncated_one() {
    for name in ["b.log", "a-2.log", "data.log", "b.log.1"] {
        for mut scene in scenes("*.log", "") {
            scene.append("a.log", "started\n");
            assert_eq!(scene.read(), "started\n");
            scene.replace_content("a.log", "");
            assert_eq!(scene.read(), "");

            scene.append(name, "started\n1\n");
            assert_eq!(scene.read(), "started\n1\n", "{name}");
        }
    }
}

#[test]
fn an_unused_undated_file_does_not_end_the_last_line_of_a_dated_one() {
    for name in ["app.log.2025-01-31", "app.log-20250131", "app-2025-01-31.log"] {
        for mut scene in scenes("app*", "") {
            scene.append("app.log", "");
            let created = |name| fs::metadata(scene.path(name)).unwrap().created().unwrap();

            // File times advance only with the kernel's clock tick.
            scene.append(name, "1\nhalf");
            while created(name) == created("app.log") {
                scene.remove(name);
                scene.append(name, "1\nhalf");
            }

            scene.make_idle(name);
            assert_eq!(scene.read(), "1\n", "{name}");
            scene.append(name, " and half\n");
            assert_eq!(scene.read(), "half and half\n", "{name}");
        }
    }
}

#[test]
fn a_file_that_may_be_a_copy_or_another_log_is_reported() {
    for (start, name, expected) in [
        ("", "app.1.log", 1),
        ("", "old/app.1.log", 1),
        ("0\n", "old/app.log.1", 1),
        ("", "other.1.log", 0),
        ("0\n", "old/other.log.1", 0),
    ] {
        for mut scene in scenes("app.log", "") {
            fs::create_dir(scene.path("old")).unwrap();
            scene.append("app.log", start);
            scene.make_idle("app.log");
            assert_eq!(scene.read(), start);

            scene.append(name, "unknown\n");
            scene.replace_content("app.log", "1\n");
            assert_eq!(scene.read(), "1\n", "{name}");
            assert_eq!(scene.reader.metrics.count(Problem::PossibleCopy), expected, "{name}");
        }
    }
}

/// `java.util.logging` rotates like this.
#[test]
fn later_generations_of_a_log_are_sent_but_not_other_instances() {
    for name in ["app@.#.log", "app@.log.#", "java@-#.txt", "app.#.@.log", "app#-808@.log"] {
        let own = |generation: u32| name.replace('@', "0").replace('#', &generation.to_string());
        for mut scene in scenes(&own(0), "") {
            scene.append(&own(0), "0\n");
            assert_eq!(scene.read(), "0\n");

            for number in 1..4 {
                scene.wait_for_tick();
                scene.append(&own(0), &format!("{number}\n"));
                (0..number).rev().for_each(|generation| scene.rename(&own(generation), &own(generation + 1)));
                scene.append(&name.replace('@', "1").replace('#', &(number - 1).to_string()), "other\n");
            }
            scene.append(&own(0), "4\n");
            assert_eq!(scene.read(), "1\n2\n3\n4\n", "{name}");
        }
    }

    for mut scene in scenes("worker-0.log", "") {
        scene.append("worker-0.log", "0\n");
        assert_eq!(scene.read(), "0\n");
        scene.append("worker-1.log", "0\nother\n");
        scene.rename("worker-0.log", "worker-0.1.log");
        scene.append("worker-1.1.log", "other\n");
        assert_eq!(scene.read(), "");
    }
}
