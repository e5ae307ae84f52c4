//! Each test runs twice: with one reader throughout, and with a restart from the stored positions before every pass.

mod copies;
mod former_targets;
mod headers;
mod links;
mod lost_files;
mod neighbours;
mod olddir;
mod padding;
mod short_files;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::time::SystemTime;

use super::*;
use crate::batch::Batch;
use crate::config::Config;
use crate::tail::Position;

struct Scene {
    dir: tempfile::TempDir,
    reader: Reader,
    stored: BTreeMap<u64, Position>,
    restarts: bool,
}

fn scenes(pattern: &str, settings: &str) -> [Scene; 2] {
    [false, true].map(|restarts| {
        let dir = tempfile::tempdir().unwrap();
        let flow = format!(r#""filePattern": "{}/{pattern}", "topic": "t", {settings}"#, dir.path().display());
        let flow = Config::parse(&format!(r#"{{"flows": [{{{flow}}}]}}"#), &|_| None).unwrap().flows.remove(0);
        let metrics = Arc::new(FlowMetrics::register(&flow, &prometheus::Registry::new()).unwrap());
        let tracker = tracker(&flow, BTreeMap::new());
        let reader = Reader { flow: Arc::new(flow), tracker, metrics, stop: Arc::default() };
        Scene { dir, reader, stored: BTreeMap::new(), restarts }
    })
}

fn tracker(flow: &Flow, stored: BTreeMap<u64, Position>) -> Tracker {
    Tracker::new(flow.pattern.clone(), Vec::new(), flow.header_lines, stored)
}

impl Scene {
    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn append(&self, name: &str, text: &str) {
        File::options().create(true).append(true).open(self.path(name)).unwrap().write_all(text.as_bytes()).unwrap();
    }

    fn rename(&self, from: &str, to: &str) {
        fs::rename(self.path(from), self.path(to)).unwrap();
    }

    fn copy(&self, from: &str, to: &str) {
        fs::copy(self.path(from), self.path(to)).unwrap();
    }

    fn replace_content(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
    }

    fn compress(&self, name: &str) {
        let file = File::create(self.path(&format!("{name}.gz"))).unwrap();
        let mut encoder = flate2::write::GzEncoder::new(file, flate2::Compression::fast());
        encoder.write_all(&fs::read(self.path(name)).unwrap()).unwrap();
        encoder.finish().unwrap().set_modified(fs::metadata(self.path(name)).unwrap().modified().unwrap()).unwrap();
    }

    fn remove(&self, name: &str) {
        fs::remove_file(self.path(name)).unwrap();
    }

    fn make_idle(&self, name: &str) {
        File::open(self.path(name)).unwrap().set_modified(SystemTime::now() - 2 * SETTLE).unwrap();
    }

    /// File times advance only with the kernel's clock tick, which takes up to 10 ms.
    fn wait_for_tick(&self) {
        let touch = || {
            self.replace_content("clock", "tick");
            fs::metadata(self.path("clock")).unwrap().modified().unwrap()
        };

        let start = touch();
        while touch() <= start + Duration::from_millis(10) {
            std::thread::yield_now();
        }
    }

    /// What one pass sends.
    fn read(&mut self) -> String {
        let (flow, mut text) = (self.reader.flow.clone(), Vec::new());
        let mut send = |batch: Batch| {
            text.extend(batch.records.concat());
            for (id, position) in batch.changes {
                self.stored.remove(&id);
                self.stored.extend(position.map(|position| (id, position)));
            }
            Ok(())
        };
        let mut batcher = Batcher::new(&flow, &mut send);
        self.reader.pass(&mut batcher).unwrap();
        batcher.flush().unwrap();
        if self.restarts {
            self.reader.tracker = tracker(&flow, self.stored.clone());
        }
        String::from_utf8(text).unwrap()
    }
}

#[test]
fn the_first_start_skips_what_is_there_but_not_a_partial_line() {
    for (initial, expected) in [(Initial::End, "bc\n"), (Initial::StartOfMatching, "a\nbc\n")] {
        for mut scene in scenes("log", "") {
            scene.append("log.2", "older\n");
            scene.compress("log.2");
            scene.remove("log.2");
            scene.append("log.1", "old\n");
            scene.append("log", "a\nb");
            scene.reader.tracker.scan(initial);
            scene.append("log", "c\n");
            assert_eq!(scene.read(), expected);
            scene.rename("log.2.gz", "log.3.gz");
            scene.compress("log.1");
            scene.remove("log.1");
            assert_eq!(scene.read(), "");
        }
    }
}

#[test]
fn renamed_files_are_finished_in_order_whatever_their_new_name() {
    for (pattern, name) in [("log", "log.2"), ("log*", "log.2"), ("log", "log-20250101"), ("log", "previous")] {
        for mut scene in scenes(pattern, "") {
            scene.append("log", "1\n");
            assert_eq!(scene.read(), "1\n");
            scene.append("log", "2\n");
            scene.rename("log", name);
            scene.append("log.1", "3\n");
            scene.append("log", "4\n");
            assert_eq!(scene.read(), "2\n3\n4\n", "{pattern} {name}");
            scene.append(name, "late\n");
            assert_eq!(scene.read(), "late\n");
        }
    }
}

#[test]
fn a_copy_continues_where_the_truncated_file_was_read() {
    let header = format!("{}\n", "h".repeat(3000));
    for mut scene in scenes("log*", r#""skipHeaderLines": 1"#) {
        scene.append("log", &format!("{header}1\n"));
        assert_eq!(scene.read(), "1\n");
        scene.append("log", "2\n");
        scene.copy("log", "log.1");
        assert_eq!(scene.read(), "2\n", "the copy waits for the truncation");
        scene.append("log", "3\n");
        scene.copy("log", "log.1");
        // The same first bytes, and already longer than before.
        scene.replace_content("log", &format!("{header}4\n5\n6\n7\n"));
        assert_eq!(scene.read(), "3\n4\n5\n6\n7\n");
        assert_eq!(scene.read(), "");
    }
}

#[test]
fn a_copy_that_lacks_lines_that_were_read_is_not_sent_again() {
    let [mut scene, _] = scenes("log", "");
    scene.append("log", "1\n");
    scene.copy("log", "log.1");
    assert_eq!(scene.read(), "1\n");
    scene.append("log", "2\n");
    assert_eq!(scene.read(), "2\n");
    scene.replace_content("log", "3\n");
    assert_eq!(scene.read(), "3\n");
}

#[test]
fn a_compressed_file_continues_too() {
    let many = "a line\n".repeat(400_000);
    for mut scene in scenes("log", "") {
        scene.append("log", &many);
        assert!(scene.read() == many);
        scene.append("log", &many);
        scene.append("log", "no line end");
        scene.copy("log", "log.1");
        scene.replace_content("log", "");
        scene.compress("log.1");
        scene.remove("log.1");
        assert!(scene.read() == format!("{many}no line end\n"));
        scene.rename("log.1.gz", "log.2.gz");
        assert_eq!(scene.read(), "");
    }
}

#[test]
fn a_new_file_with_the_same_start_is_sent_whole() {
    for mut scene in scenes("*.log", "") {
        scene.append("a.log", "started\n");
        assert_eq!(scene.read(), "started\n");
        scene.remove("a.log");
        scene.append("b.log", "started\n1\n");
        assert_eq!(scene.read(), "started\n1\n");
    }
}

#[test]
fn a_reused_inode_is_recognized_by_its_content() {
    for mut scene in scenes("*.log", "") {
        scene.append("a.log", "first\n");
        assert_eq!(scene.read(), "first\n");
        scene.rename("a.log", "b.log");
        scene.replace_content("b.log", "other\nlonger\n");
        assert_eq!(scene.read(), "other\nlonger\n");
    }
}

#[test]
fn a_deleted_file_is_read_while_it_is_open() {
    let [mut scene, _] = scenes("log", "");
    scene.append("log", "1\n");
    assert_eq!(scene.read(), "1\n");
    scene.append("log", "2\n");
    scene.remove("log");
    assert_eq!(scene.read(), "2\n");
}

#[test]
fn the_hole_that_a_writer_without_append_leaves_is_skipped() {
    for mut scene in scenes("log", "") {
        let file = File::create(scene.path("log")).unwrap();
        file.write_all_at(b"1\n", 0).unwrap();
        assert_eq!(scene.read(), "1\n");
        file.set_len(0).unwrap();
        file.write_all_at(b"2\n", 3 << 20).unwrap();
        assert_eq!(scene.read(), "2\n");
    }
}

#[test]
fn an_incomplete_record_waits() {
    for mut scene in scenes("log", r#""multiLineStartPattern": "E""#) {
        scene.append("log", "E 1\n at\nE 2\nE par");
        assert_eq!(scene.read(), "E 1\n at\n");
        scene.make_idle("log");
        assert_eq!(scene.read(), "E 2\n");
        assert_eq!(scene.reader.metrics.unread_bytes.get(), 5);
        scene.rename("log", "log.1");
        scene.append("log", "");
        assert_eq!(scene.read(), "E par\n");
    }
    for mut scene in scenes("log", r#""partialLineTimeoutMillis": 3000"#) {
        scene.append("log", "last");
        assert_eq!(scene.read(), "");
        scene.make_idle("log");
        assert_eq!(scene.read(), "last\n");
    }
}

#[test]
fn unreadable_files_are_reported_and_do_not_stop_the_others() {
    let [mut scene, _] = scenes("*", "");
    fs::write(scene.path("utf16"), b"\xff\xfea\0\n\0").unwrap();
    scene.append("classic", "a\rb\r");
    scene.append("broken.gz", "not gzip\n");
    (0..100).for_each(|number| scene.append(&format!("f{number}"), "x\n"));
    assert_eq!(scene.read(), "x\n".repeat(100));
    assert_eq!(scene.reader.metrics.count(Problem::Read), 3);
    assert_eq!(scene.reader.tracker.files.iter().filter(|tail| tail.content.is_some()).count(), 32);
}

#[test]
fn a_file_that_is_compressed_during_a_listing_is_not_repeated() {
    let [mut scene, _] = scenes("log", "");
    scene.append("log.1", "a\n");
    assert_eq!(scene.read(), "a\n");
    let mut listed = scene.reader.tracker.list();
    scene.compress("log.1");
    scene.remove("log.1");
    scene.rename("log.1.gz", "log.2.gz");
    listed.extend(scene.reader.tracker.list());
    scene.reader.tracker.scan_listing(listed, Initial::Start);
    assert_eq!(scene.read(), "");
}
