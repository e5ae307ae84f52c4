//! The text of playlists.

use millrace_aws::{Encoding, IsoTimestamp, Timestamp};

use super::session::{DiscontinuityMode, PlaybackMode, Session};
use crate::index::Entry;

/// `entries` are those of the current media playlist.
pub fn master_playlist(token: &str, entries: &[Entry]) -> String {
    let bits_per_second = |entry: &Entry| entry.bytes as i64 * 8000 / entry.duration_ms().max(1);
    let bandwidth = entries.iter().map(bits_per_second).max().unwrap_or(1);
    format!("#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH={bandwidth}\ngetHLSMediaPlaylist.m3u8?SessionToken={token}\n")
}

pub fn media_playlist(session: &Session, token: &str, entries: &[Entry], is_final: bool) -> String {
    let discontinuities = |entry: &Entry| match session.discontinuities {
        DiscontinuityMode::Always => entry.offset,
        DiscontinuityMode::Never => 0,
        DiscontinuityMode::OnDiscontinuity => entry.discontinuities,
    };
    let (version, file) = if session.is_mpeg_ts { (3, "getTSFragment.ts") } else { (7, "getMP4MediaFragment.mp4") };
    let longest_ms = entries.iter().map(Entry::duration_ms).max().unwrap_or(0);
    let mut lines = vec![
        format!("#EXTM3U\n#EXT-X-VERSION:{version}"),
        format!("#EXT-X-TARGETDURATION:{}", ((longest_ms + 500) / 1000).max(1)),
        format!("#EXT-X-MEDIA-SEQUENCE:{}", entries.first().map_or(0, |entry| entry.offset - session.first)),
        format!("#EXT-X-DISCONTINUITY-SEQUENCE:{}", entries.first().map_or(0, discontinuities)),
    ];

    lines.extend((session.mode == PlaybackMode::OnDemand).then(|| "#EXT-X-PLAYLIST-TYPE:VOD".to_owned()));
    for (entry, previous) in entries.iter().zip([None].into_iter().chain(entries.iter().map(Some))) {
        let query = format!("Index={}&SessionToken={token}", entry.offset);
        if previous.is_some_and(|previous| discontinuities(previous) != discontinuities(entry)) {
            lines.push("#EXT-X-DISCONTINUITY".to_owned());
        }
        if !session.is_mpeg_ts && previous.is_none_or(|previous| previous.tracks_hash != entry.tracks_hash) {
            lines.push(format!("#EXT-X-MAP:URI=\"getMP4InitFragment.mp4?{query}\""));
        }

        if session.shows_timestamps {
            let time = Encoding::Json.encode(&IsoTimestamp(Timestamp(entry.time_ms(session.selector.clock))));
            lines.push(format!(
                "#EXT-X-PROGRAM-DATE-TIME:{}",
                String::from_utf8_lossy(&time.unwrap_or_default()).trim_matches('"')
            ));
        }
        lines.push(format!("#EXTINF:{:.3},\n{file}?{query}", entry.duration_ms() as f64 / 1000.0));
    }

    lines.extend(is_final.then(|| "#EXT-X-ENDLIST".to_owned()));
    lines.join("\n") + "\n"
}
