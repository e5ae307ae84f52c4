use super::*;

/// The data of each complete cluster, and the error that ends the input.
fn clusters(input: &[u8], piece_len: usize) -> (Vec<Vec<u8>>, Option<ErrorId>) {
    let (mut parser, mut complete, mut open) = (Parser::default(), Vec::new(), Vec::new());
    for piece in input.chunks(piece_len).map(Some).chain([None]) {
        match piece {
            Some(piece) => parser.push(piece),
            None => parser.finish(),
        }
        loop {
            match parser.next_event() {
                Ok(Some(Event::Data(bytes))) => open.extend(bytes),
                Ok(Some(Event::ClusterEnd)) => complete.push(std::mem::take(&mut open)),
                Ok(Some(_)) => {}
                Ok(None) => break,
                Err(error) => return (complete, Some(error.id)),
            }
        }
    }
    (complete, None)
}

#[test]
fn clusters_do_not_depend_on_how_the_input_is_split() {
    let expected = vec![sample::cluster(0, false), sample::cluster(1, true), sample::cluster(2, false)];
    let input = [&sample::header()[..], &expected[0], &write_tags(&[]), &expected[1], &expected[2]].concat();
    for piece_len in 1..=input.len() {
        assert_eq!(clusters(&input, piece_len), (expected.clone(), None), "{piece_len}");
    }
}

#[test]
fn a_truncated_cluster_never_ends() {
    let cluster = sample::cluster(0, true);
    for length in 1..cluster.len() {
        let input = [&sample::header()[..], &cluster, &cluster[..length]].concat();
        assert_eq!(clusters(&input, 7), (vec![cluster.clone()], Some(ErrorId::InvalidMkvData)), "{length}");
    }
}

#[test]
fn laced_blocks_are_split_into_frames() {
    let header = sample::header();
    let cluster = Cluster::read(&[&header[..], &sample::cluster(9, false)].concat().into(), header.len()).unwrap();
    let data = Vec::from_iter(cluster.frames.iter().map(|frame| str::from_utf8(&frame.data).unwrap()));
    assert_eq!(data, ["key", "delta", "a", "bb", "cc", "dd", "ee", "f", "ggg"]);
    let video = Vec::from_iter(cluster.frames[..2].iter().map(|frame| (frame.timestamp_ns, frame.is_keyframe)));
    assert_eq!(video, [(9_000_000, true), (49_000_000, false)]);
}

#[test]
fn blocks_keep_their_frames_and_times_in_another_cluster() {
    let header = sample::header();
    let read = |cluster: &[u8]| Cluster::read(&[&header, cluster].concat().into(), header.len()).unwrap();
    let (original, mut moved) = (read(&sample::cluster(9, true)), Vec::new());
    write_cluster(original.header.scale_ns, 30_000_000, &original.blocks, 0, &mut moved);
    let moved = read(&moved);
    assert_eq!((moved.timestamp_ns, moved.blocks.len(), moved.frames), (30_000_000, 5, original.frames));
}

#[test]
fn tags_round_trip() {
    let tags = read_tags(&write_tags(&[("A", "1".to_owned()), ("B", String::new())])).unwrap();
    assert_eq!(tags, [("AWS_KINESISVIDEO_A".into(), "1".into()), ("AWS_KINESISVIDEO_B".into(), String::new())]);
}
