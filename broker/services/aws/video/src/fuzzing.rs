//! Entry points for the fuzz targets.

use bytes::Bytes;

use crate::ingest::{Action, Ingest};
use crate::matroska::{Cluster, ClusterCollector, Parser, sample, write_cluster, write_tags};
use crate::{mp4, mpeg_ts};

pub fn seeds() -> Vec<Vec<u8>> {
    let tags = write_tags(&[("A", "1".to_owned())]);
    let media = [sample::header(), sample::cluster(0, true), tags, sample::cluster(50, false)].concat();
    vec![media, format!("# keys\na={}=\n", "A".repeat(43)).into_bytes()]
}

/// The committed fragments, each with the start of its cluster.
fn ingest(input: &[u8], piece_len: usize) -> Vec<(Bytes, usize)> {
    let mut ingest = Ingest::new(0, true);
    let mut committed = Vec::new();
    let mut open = (Vec::new(), 0);
    for piece in input.chunks(piece_len).map(Some).chain([None]) {
        match piece {
            Some(piece) => ingest.parser.push(piece),
            None => ingest.parser.finish(),
        }

        loop {
            match ingest.next_action() {
                Ok(Some(Action::Start(prefix))) => (open.1, open.0) = (prefix.len(), prefix),
                Ok(Some(Action::Store(bytes))) => open.0.extend(bytes),
                Ok(Some(Action::Acknowledge)) => {}
                Ok(Some(Action::Commit(_))) => committed.push((open.0.clone().into(), open.1)),
                Ok(None) => break,
                Err(_) => return committed,
            }
        }
    }

    committed
}

/// Fragments do not depend on how the input arrives, and each is valid Matroska by itself.
pub fn check(input: &[u8]) {
    let _ = millrace_security::encryption::MasterKeys::parse(input);
    let fragments = ingest(input, input.len().max(1));
    assert_eq!(fragments, ingest(input, 3));
    for (bytes, cluster_start) in fragments {
        assert_eq!(ingest(&bytes, bytes.len()), [(bytes.clone(), cluster_start)]);
        // PutMedia does not check lace sizes.
        let Ok(cluster) = Cluster::read(&bytes, cluster_start) else { continue };

        let _ = mp4::init_segment(&cluster.header, mp4::Purpose::Clip { duration_ns: 1 });
        let _ = mp4::media_segment(&cluster, 1, -cluster.timestamp_ns);
        let mut parser = Parser::default();
        let mut collector = ClusterCollector::default();
        let mut rewritten = cluster.header.without_duration();
        write_cluster(cluster.header.scale_ns, cluster.timestamp_ns, &cluster.blocks, 0, &mut rewritten);
        parser.push(&rewritten);

        let again = std::iter::from_fn(|| parser.next_event().ok()?).find_map(|event| collector.add(event).ok()?);
        let data = |cluster: &Cluster| cluster.frames.iter().map(|frame| frame.data.clone()).collect::<Vec<_>>();
        assert_eq!(again.as_ref().map(data), Some(data(&cluster)));

        for piece in mpeg_ts::segment(cluster, 0).into_iter().flatten().flatten() {
            assert!(piece.chunks(188).all(|packet| packet.len() == 188 && packet[0] == 0x47));
        }
    }
}
