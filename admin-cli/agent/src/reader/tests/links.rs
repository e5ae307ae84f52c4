//! Files that the pattern matches through a link.

use super::*;

pub fn link(scene: &Scene, target: &str, hard: bool) {
    let linked = if hard {
        fs::hard_link(scene.path(target), scene.path("link"))
    } else {
        std::os::unix::fs::symlink(target, scene.path("link"))
    };
    linked.unwrap();
    scene.rename("link", "app.log");
}

#[test]
fn a_linked_file_is_sent_while_it_is_written() {
    for (pattern, name, hard) in [
        ("app.log*", "app.log.2025010#", false),
        ("app.log", "app.log.2025010#", true),
        ("app.log", "app-2025-01-0#.log", false),
        ("app.log", "app-#.log", true),
    ] {
        for mut scene in scenes(pattern, "") {
            for day in ["1", "2", "3"] {
                let name = name.replace('#', day);
                scene.append(&name, &format!("{day}\nhalf"));
                link(&scene, &name, hard);
                assert_eq!(scene.read(), format!("{day}\n"), "{name}");
                scene.make_idle(&name);
                assert_eq!(scene.read(), "", "{name}");
                scene.append(&name, " and half\n");
                assert_eq!(scene.read(), "half and half\n", "{name}");
            }
        }
    }
}

#[test]
fn start_of_file_applies_if_only_the_link_matches() {
    for mut scene in scenes("app.log", "") {
        scene.append("app.log.20250101", "1\n");
        link(&scene, "app.log.20250101", false);
        scene.reader.tracker.scan(Initial::StartOfMatching);
        assert_eq!(scene.read(), "1\n");
    }
}

/// kubelet's layout. The link's name has digits that look like a date, as a container id may.
fn link_container(scene: &Scene, target: &str) {
    for directory in ["containers", "pods", "docker"] {
        fs::create_dir(scene.path(directory)).unwrap();
    }
    std::os::unix::fs::symlink("../pods/0.log", scene.path("containers/web-a1234567890b.log")).unwrap();
    if target != "pods/0.log" {
        std::os::unix::fs::symlink(scene.path(target), scene.path("pods/0.log")).unwrap();
    }
}

#[test]
fn the_rotated_forms_of_a_links_target_are_sent_once() {
    for (target, rotated) in [
        ("pods/0.log", "pods/0.log.20250101-00000#"),
        ("pods/0.log", "pods/0-2025-01-0#.log"),
        ("docker/id-json.log", "docker/id-json.log.#"),
    ] {
        for compress in [false, true] {
            for mut scene in scenes("containers/*.log", "") {
                link_container(&scene, target);
                scene.append("pods/1.log.20250101-000000", "another container\n");
                scene.append(target, "0\n");
                assert_eq!(scene.read(), "0\n");

                // Within one clock tick, a reused inode would have the same identity.
                let mut open_files = Vec::new();
                for number in ["1", "2", "3"] {
                    let name = rotated.replace('#', number);
                    scene.append(target, &format!("{number}\n"));
                    open_files.push(File::open(scene.path(target)).unwrap());
                    scene.rename(target, &name);
                    if compress {
                        scene.compress(&name);
                        scene.remove(&name);
                    }
                }
                scene.append(target, "4\n");

                let case = format!("{rotated} {compress} {}", scene.restarts);
                let sent = scene.read();
                let mut lines = Vec::from_iter(sent.lines());
                lines.sort_unstable();
                assert_eq!(lines, ["1", "2", "3", "4"], "{case}");
                assert_eq!(scene.read(), "", "{case}");
                assert_eq!(scene.reader.metrics.count(Problem::Disappeared), 0, "{case}");
            }
        }
    }
}

#[test]
fn a_renamed_target_is_followed_while_its_link_dangles() {
    for mut scene in scenes("containers/*.log", "") {
        link_container(&scene, "pods/0.log");
        scene.append("pods/0.log", "1\n");
        assert_eq!(scene.read(), "1\n");

        scene.rename("pods/0.log", "pods/0.log.20250101-000000");
        scene.append("pods/0.log.20250101-000000", "2\n");
        scene.append("pods/0.log.20250101-000000.tmp", "kubelet compresses into this\n");
        assert_eq!(scene.read(), "2\n");

        scene.append("pods/0.log", "3\n");
        assert_eq!(scene.read(), "3\n");
    }
}

#[test]
fn the_days_that_a_link_passed_between_two_scans_are_sent() {
    for name in ["web1-2025-01-0#.log", "web1.2025010#", "store/web1-2025-01-0#T08.log"] {
        for mut scene in scenes("app.log", "") {
            fs::create_dir(scene.path("store")).unwrap();
            let day = |number| name.replace('#', number);
            scene.append(&day("1"), "1\n");
            link(&scene, &day("1"), false);
            assert_eq!(scene.read(), "1\n");

            scene.append(&day("0"), "earlier\n");
            File::open(scene.path(&day("0"))).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
            scene.append(&day("1"), "last\n");
            for number in ["2", "3"] {
                scene.append(&day(number), &format!("{number}\n"));
                scene.append(&day(number).replace("web1", "web2"), "other\n");
                link(&scene, &day(number), false);
            }
            assert_eq!(scene.read(), "last\n2\n3\n", "{name}");
            assert_eq!(scene.read(), "", "{name}");
        }
    }
}

#[test]
fn a_new_target_is_not_reported_as_a_possible_copy() {
    for name in ["app-2025-01-0#.log", "app-#.log", "store/app-#.log"] {
        for mut scene in scenes("app.log", "") {
            fs::create_dir(scene.path("store")).unwrap();
            for number in ["1", "2"] {
                let name = name.replace('#', number);
                scene.append(&name, "");
                link(&scene, &name, false);
                assert_eq!(scene.read(), "");
                scene.append(&name, "line\n");
                assert_eq!(scene.read(), "line\n");
            }
            assert_eq!(scene.reader.metrics.count(Problem::PossibleCopy), 0, "{name}");
        }
    }
}
