//! The files that a link passes between two scans, beside the logs of other instances.

use super::links::link;
use super::*;

fn write(scene: &Scene, name: &str, text: &str) {
    scene.wait_for_tick();
    fs::create_dir_all(scene.path(name).with_file_name("")).unwrap();
    scene.append(name, text);
}

fn start(scene: &Scene, name: &str, text: &str) {
    write(scene, name, text);
    link(scene, name, false);
}

#[test]
fn every_file_that_the_link_passed_is_sent_once() {
    for names in [
        ["08-21", "08-22", "08-23", "09-00", "09-01"].map(|time| format!("web-2025-01-{time}.log")),
        ["080000.9", "090000.9", "091500.412", "101010.77", "111111.5"].map(|it| format!("a.host1.INFO.20250108-{it}")),
        ["01-29", "01-30", "01-31", "02-01", "02-02"].map(|day| format!("days/2025-{day}/app.log")),
        ["2024/12/29", "2024/12/30", "2024/12/31", "2025/01/01", "2025/01/02"].map(|day| format!("{day}/out.txt")),
        [7, 8, 9, 10, 11].map(|number| format!("a/b/part{number}")),
    ] {
        for compress in [false, true] {
            for mut scene in scenes("app.log", "") {
                let case = format!("{} {compress} {}", names[0], scene.restarts);
                write(&scene, &names[0], "earlier\n");
                start(&scene, &names[1], "1\n");
                assert_eq!(scene.read(), "1\n", "{case}");

                scene.append(&names[1], "last\n");
                for (number, name) in names.iter().enumerate().skip(2) {
                    start(&scene, name, &format!("{number}\n"));
                }
                for name in names[..4].iter().filter(|_| compress) {
                    // Within one clock tick, a reused inode would have the same identity.
                    let _open = File::open(scene.path(name)).unwrap();
                    scene.compress(name);
                    scene.remove(name);
                }

                assert_eq!(scene.read(), "last\n2\n3\n4\n", "{case}");
                assert_eq!(scene.read(), "", "{case}");
                assert_eq!(scene.reader.metrics.count(Problem::PossibleCopy), 0, "{case}");
                assert_eq!(scene.reader.metrics.count(Problem::Disappeared), 0, "{case}");
            }
        }
    }
}

#[test]
fn a_number_that_the_link_kept_may_name_an_instance() {
    for (own, other) in [
        ("web-2025-01-0#-01.log", "web-2025-01-0#-02.log"),
        ("web-2025010#-100002.log", "web-2025010#-100001.log"),
        ("web-2025-01-09-0#-8080.log", "web-2025-01-09-0#-8081.log"),
        ("node1/2025-01-0#/app.log", "node2/2025-01-0#/app.log"),
        ("2025-01-0#/web1.log", "2025-01-0#/web2.log"),
        ("app1-#.log", "app2-#.log"),
    ] {
        for mut scene in scenes("app.log", "") {
            for days in [1..2, 2..3, 3..6] {
                for day in days.clone().map(|day| day.to_string()) {
                    write(&scene, &other.replace('#', &day), "other\n");
                    start(&scene, &own.replace('#', &day), &format!("{day}\n"));
                    scene.append(&other.replace('#', &day), "other\n");
                }
                assert_eq!(scene.read(), String::from_iter(days.map(|day| format!("{day}\n"))), "{own}");
            }
        }
    }
}

#[test]
fn a_file_that_may_be_an_hour_or_an_instance_is_reported_unless_it_has_its_own_link() {
    for (has_link, expected) in [(false, 1), (true, 0)] {
        let [mut scene, _] = scenes("app.log", "");
        start(&scene, "web-2025-01-08-01.log", "1\n");
        assert_eq!(scene.read(), "1\n");

        write(&scene, "web-2025-01-09-02.log", "unknown\n");
        if has_link {
            std::os::unix::fs::symlink("web-2025-01-09-02.log", scene.path("other.log")).unwrap();
        }
        start(&scene, "web-2025-01-09-01.log", "2\n");
        assert_eq!(scene.read(), "2\n");
        assert_eq!(scene.read(), "");
        assert_eq!(scene.reader.metrics.count(Problem::PossibleCopy), expected);
    }
}

#[test]
fn a_new_process_id_does_not_add_the_logs_of_other_processes() {
    for mut scene in scenes("app.log", "") {
        write(&scene, "app-50.log", "running\n");
        start(&scene, "app-100.log", "1\n");
        assert_eq!(scene.read(), "1\n");

        write(&scene, "app-50.log", "running\n");
        write(&scene, "app-150.log", "linked\n");
        std::os::unix::fs::symlink("app-150.log", scene.path("other.log")).unwrap();
        start(&scene, "app-200.log", "2\n");
        write(&scene, "app-250.log", "later\n");
        assert_eq!(scene.read(), "2\n");
    }
}

#[test]
fn a_link_to_another_log_finishes_the_first_but_not_its_successors() {
    for mut scene in scenes("app.log", "") {
        start(&scene, "blue/a/out", "1\n");
        assert_eq!(scene.read(), "1\n");

        scene.append("blue/a/out", "2\n");
        start(&scene, "green/a/out", "3\n");
        scene.rename("blue/a/out", "blue/a/out.1");
        write(&scene, "blue/a/out", "unlinked\n");
        assert_eq!(scene.read(), "2\n3\n");

        write(&scene, "blue/a/out.1", "late\n");
        assert_eq!(scene.read(), "late\n");

        scene.rename("green/a/out", "green/a/out.1");
        write(&scene, "green/a/out", "4\n");
        assert_eq!(scene.read(), "4\n");
    }
}

#[test]
fn each_move_is_compared_with_the_last_target() {
    for mut scene in scenes("app.log", "") {
        for names in [&["web.log"][..], &["08/web-22.log"], &["09/web-19.log"], &["09/web-20.log", "09/web-22.log"]] {
            for name in names {
                start(&scene, name, &format!("{name}\n"));
            }
            assert_eq!(scene.read(), names.join("\n") + "\n");
        }
    }
}

#[test]
fn idle_targets_keep_their_positions() {
    let [mut scene, _] = scenes("app.log", "");
    let idle = |scene: &mut Scene| {
        for (_, since) in scene.reader.tracker.files.iter_mut().filter_map(|tail| tail.seen.as_mut()) {
            *since = since.checked_sub(Duration::from_secs(31)).unwrap();
        }
    };

    start(&scene, "web-1.log", "1\n");
    assert_eq!(scene.read(), "1\n");
    idle(&mut scene);
    start(&scene, "web-2.log", "2\n");
    start(&scene, "web-3.log", "3\n");
    assert_eq!(scene.read(), "2\n3\n");

    idle(&mut scene);
    assert_eq!(scene.read() + &scene.read(), "");
    assert!(scene.reader.tracker.files.iter().all(|tail| tail.presence == Presence::Listed));

    start(&scene, "web-1.log", "4\n");
    assert_eq!(scene.read(), "4\n");
    assert_eq!(scene.reader.metrics.count(Problem::Disappeared), 0);
}

#[test]
fn the_copies_of_a_former_target_continue_it() {
    for mut scene in scenes("app.log", r#""skipHeaderLines": 1"#) {
        start(&scene, "web-1.log", "id\n1\n");
        assert_eq!(scene.read(), "1\n");

        scene.append("web-1.log", "2\n");
        scene.copy("web-1.log", "web-1.log.2");
        scene.wait_for_tick();
        scene.replace_content("web-1.log", "3\n");
        start(&scene, "web-2.log", "id\n");
        scene.wait_for_tick();
        scene.copy("web-1.log", "web-1.log.1");
        scene.replace_content("web-1.log", "");
        assert_eq!(scene.read(), "2\n3\n");
    }
}

#[test]
fn passed_files_that_differ_in_text_are_reported() {
    for names in [
        ["Mon.log", "Tue.log", "Wed.log"],
        ["a-1f.log", "a-c2.log", "a-9e.log"],
        ["a.log", "a_1.log", "a_2.log"],
        ["a-20250108.log", "a-20250108_001.log", "a-20250109.log"],
        ["a-2025-01-08.log", "a-2025-01-09.1.log", "a-2025-01-10.log"],
        ["a7.txt", "a7-part2.txt", "a8.txt"],
    ] {
        let [mut scene, _] = scenes("app.log", "");
        start(&scene, names[0], "1\n");
        assert_eq!(scene.read(), "1\n");

        start(&scene, names[1], "2\n");
        start(&scene, names[2], "3\n");
        assert_eq!(scene.read(), "3\n");
        assert_eq!(scene.reader.metrics.count(Problem::PossibleCopy), 1, "{names:?}");
    }
}

#[test]
fn a_compressed_file_outside_the_move_is_not_sent() {
    for names in [["22", "23", "00"], ["5000", "900", "901"], ["1", "2", "3"]] {
        let [other, first, second] = names.map(|number| format!("web-{number}.log"));
        for mut scene in scenes("app.log", "") {
            write(&scene, &other, "other\n");
            start(&scene, &first, "1\n");
            assert_eq!(scene.read(), "1\n");

            start(&scene, &second, "2\n");
            write(&scene, &other, "");
            File::open(scene.path(&other)).unwrap().set_modified(SystemTime::now()).unwrap();
            scene.compress(&other);
            scene.remove(&other);
            assert_eq!(scene.read(), "2\n", "{other}");
        }
    }
}

#[test]
fn the_former_targets_of_another_link_are_not_sent() {
    for mut scene in scenes("app.log", "") {
        start(&scene, "web-100.log", "1\n");
        assert_eq!(scene.read(), "1\n");

        write(&scene, "web-150.log", "other\n");
        write(&scene, "web-160.log", "other\n");
        std::os::unix::fs::symlink("web-160.log", scene.path("other.log")).unwrap();
        start(&scene, "web-200.log", "2\n");
        assert_eq!(scene.read(), "2\n");
    }
}

#[test]
fn another_link_change_does_not_add_files_that_an_earlier_one_left_out() {
    for next in ["web-200.log", "other.txt"] {
        for mut scene in scenes("app.log", "") {
            for name in ["web-100.log", "web-200.log"] {
                start(&scene, name, "own\n");
                assert_eq!(scene.read(), "own\n");
            }

            scene.rename("web-100.log", "web-100.log.1");
            write(&scene, "web-100.log", "successor\n");
            write(&scene, "web-300.log", "other\n");
            start(&scene, next, "own\n");
            assert_eq!(scene.read(), "own\n", "{next}");
        }
    }
}

#[test]
fn a_file_that_a_scan_found_without_the_link_was_not_passed() {
    let [mut scene, _] = scenes("app.log", "");
    start(&scene, "web-100.log", "1\n");
    assert_eq!(scene.read(), "1\n");

    write(&scene, "web-150.log", "other\n");
    (0..12).for_each(|_| scene.wait_for_tick());
    assert_eq!(scene.read(), "");

    start(&scene, "web-200.log", "2\n");
    scene.restarts = true;
    assert_eq!(scene.read(), "2\n");
    assert_eq!(scene.read(), "");
}
