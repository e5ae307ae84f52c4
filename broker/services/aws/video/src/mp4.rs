//! Repacks frames as fragmented MP4 (ISO/IEC 14496-12): an initialization segment, then one media segment for each fragment.

use bytes::Bytes;
use memchr::memmem;
use millrace_aws::Error;
use mp4_atom::esds::{DecoderConfig, DecoderSpecific, EsDescriptor};
use mp4_atom::{
    Atom, Audio, Avc1, Avcc, Codec, Dref, DrefEntry, Encode, Esds, Ftyp, Hvc1, Hvcc, Mehd, Mfhd, Moof, Moov, Mp4a,
    Mvex, Sowt, Stco, Tfdt, Tfhd, Traf, Trak, Trex, Trun, TrunEntry, TrunSamples, Url, Visual,
};

use crate::matroska::{Cluster, Frame, Header, Track};

pub const CONTENT_TYPE: &str = "video/mp4";
pub const H264: &str = "V_MPEG4/ISO/AVC";
pub const H265: &str = "V_MPEGH/ISO/HEVC";
/// Ticks per second.
const TIMESCALE: u32 = 90_000;
/// The flags of a sample that depends on no other, and of one that does and is no sync sample.
const KEYFRAME_FLAGS: u32 = 0x0200_0000;
const DELTA_FRAME_FLAGS: u32 = 0x0101_0000;
const BOX_HEADER_BYTES: usize = 8;
const AAC_OBJECT_TYPE: u8 = 0x40;
const AUDIO_STREAM_TYPE: u8 = 5;
/// Its CodecPrivate is a WAVEFORMATEX, which starts with the format's number.
const WAVE: &str = "A_MS/ACM";
/// The numbers of G.711's A-law and µ-law, and their sample entries.
const G711: [(u16, [u8; 4]); 2] = [(6, *b"alaw"), (7, *b"ulaw")];

/// What a file is for. HLS players do not decode G.711.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// With the duration of all its media segments.
    Clip {
        duration_ns: i64,
    },
    Hls,
}

/// The type of the sample entry of a G.711 track.
fn g711_entry(track: &Track) -> Option<[u8; 4]> {
    let format = u16::from_le_bytes(*track.codec_private.first_chunk().filter(|_| track.codec == WAVE)?);
    G711.into_iter().find(|(number, _)| *number == format).map(|(_, entry)| entry)
}

pub fn ticks(ns: i64) -> i64 {
    (i128::from(ns) * i128::from(TIMESCALE) / 1_000_000_000) as i64
}

fn encode(atom: &impl Encode) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    let encoded = atom.encode(&mut bytes);
    encoded
        .map(|()| bytes)
        .map_err(|error| Error::new("InvalidMediaFrameException", format!("The media does not fit MP4: {error}")))
}

pub fn codec(track: &Track, purpose: Purpose) -> Result<Codec, Error> {
    let name = format!("Track {} has the codec {:.40}", track.number, track.codec);
    let is_g711 = g711_entry(track).is_some() && purpose != Purpose::Hls;
    let is_supported = is_g711 || [H264, H265, "A_AAC"].contains(&track.codec.as_str());
    if !is_supported || track.is_encoded {
        let supported = "H.264, H.265, AAC or, in a clip, G.711";
        let why = format!("{name}; MP4 needs {supported}, without content encoding. Use GetMedia.");
        return Err(Error::new("UnsupportedStreamMediaTypeException", why));
    }
    if track.codec_private.is_empty() {
        return Err(Error::new("MissingCodecPrivateDataException", format!("{name}, but no CodecPrivate.")));
    }

    let narrow = |number: u64| u16::try_from(number).unwrap_or(0);
    let visual = Visual {
        data_reference_index: 1,
        width: narrow(track.width),
        height: narrow(track.height),
        ..Visual::default()
    };

    let sample_rate = narrow(track.sample_rate.into()).into();
    let audio = Audio { data_reference_index: 1, channel_count: narrow(track.channels), sample_size: 16, sample_rate };

    let private = &mut &track.codec_private[..];
    let codec = match track.codec.as_str() {
        H264 => Avcc::decode_body(private).map(|avcc| Codec::Avc1(Avc1 { visual, avcc, ..Avc1::default() })),
        H265 => Hvcc::decode_body(private).map(|hvcc| Codec::Hvc1(Hvc1 { visual, hvcc, ..Hvc1::default() })),
        // `mp4-atom` has no G.711. This entry has the same layout, and `init_segment` replaces its type.
        WAVE => Ok(Codec::Sowt(Sowt { audio, pcmc: None, chnl: None, btrt: None })),
        _ => {
            let dec_config = DecoderConfig {
                object_type_indication: AAC_OBJECT_TYPE,
                stream_type: AUDIO_STREAM_TYPE,
                dec_specific: Some(DecoderSpecific { raw: track.codec_private.clone(), ..DecoderSpecific::default() }),
                ..DecoderConfig::default()
            };
            let esds = Esds { es_desc: EsDescriptor { dec_config, ..EsDescriptor::default() } };
            Ok(Codec::Mp4a(Mp4a { audio, esds, btrt: None, taic: None }))
        }
    };

    codec.map_err(|error| {
        Error::new("InvalidCodecPrivateDataException", format!("{name}, and an invalid CodecPrivate: {error}"))
    })
}

fn trak(track_id: u32, track: &Track, purpose: Purpose) -> Result<Trak, Error> {
    let mut trak = Trak::default();
    let codec = codec(track, purpose)?;
    trak.tkhd.track_id = track_id;
    trak.tkhd.enabled = true;
    trak.tkhd.in_movie = true;
    trak.mdia.mdhd.timescale = TIMESCALE;
    trak.mdia.mdhd.language = "und".to_owned();

    if let Codec::Avc1(Avc1 { visual, .. }) | Codec::Hvc1(Hvc1 { visual, .. }) = &codec {
        trak.tkhd.width = visual.width.into();
        trak.tkhd.height = visual.height.into();
        trak.mdia.hdlr.handler = b"vide".into();
        trak.mdia.minf.vmhd = Some(Default::default());
    } else {
        trak.tkhd.volume = 1.into();
        trak.mdia.hdlr.handler = b"soun".into();
        trak.mdia.minf.smhd = Some(Default::default());
    }

    trak.mdia.minf.dinf.dref = Dref { entries: vec![DrefEntry::Url(Url::default())] };
    trak.mdia.minf.stbl.stsd.codecs = vec![codec];
    trak.mdia.minf.stbl.stco = Some(Stco::default());
    Ok(trak)
}

/// Gives the sample entry of a G.711 track its type. It is the first box of that track to have the placeholder's.
fn name_g711_entry(moov: &mut [u8], trak: &[u8], entry: [u8; 4]) -> Option<()> {
    let start = memmem::find(moov, trak)? + memmem::find(trak, Sowt::KIND.as_ref())?;
    *moov[start..].first_chunk_mut()? = entry;
    Some(())
}

pub fn init_segment(header: &Header, purpose: Purpose) -> Result<Bytes, Error> {
    let duration_ns = if let Purpose::Clip { duration_ns } = purpose { Some(duration_ns) } else { None };
    let mut moov = Moov::default();
    let mut mvex =
        Mvex { mehd: duration_ns.map(|ns| Mehd { fragment_duration: ticks(ns).unsigned_abs() }), trex: Vec::new() };
    for (track_id, track) in (1..).zip(&header.tracks) {
        moov.trak.push(trak(track_id, track, purpose)?);
        mvex.trex.push(Trex { track_id, default_sample_description_index: 1, ..Trex::default() });
        moov.mvhd.next_track_id = track_id + 1;
    }

    moov.mvhd.timescale = TIMESCALE;
    moov.mvhd.rate = 1.into();
    moov.mvhd.volume = 1.into();
    moov.mvex = Some(mvex);

    let mut encoded = encode(&moov)?;
    for (trak, track) in moov.trak.iter().zip(&header.tracks) {
        if let Some(entry) = g711_entry(track) {
            let named = name_g711_entry(&mut encoded, &encode(trak)?, entry);
            named.ok_or_else(|| Error::internal("The MP4 header has no entry for the G.711 track."))?;
        }
    }

    let ftyp =
        Ftyp { major_brand: b"iso6".into(), minor_version: 0, compatible_brands: vec![b"iso6".into(), b"mp41".into()] };
    Ok([encode(&ftyp)?, encoded].concat().into())
}

/// Matroska has only presentation times. In ascending order they serve as decoding times, with signed offsets.
fn traf(track_id: u32, track: &Track, frames: &[&Frame], shift_ns: i64) -> Traf {
    let presentation = |frame: &&Frame| ticks(frame.timestamp_ns.saturating_add(shift_ns).max(0));
    let mut decoding: Vec<_> = frames.iter().map(presentation).collect();
    decoding.sort_unstable();

    let first = decoding.first().copied().unwrap_or(0);
    let last = decoding.last().copied().unwrap_or(0);
    decoding.push(last + track.fixed_frame_ns().map_or((last - first) / (frames.len() as i64 - 1).max(1), ticks));

    let sample = |(frame, times): (&&Frame, &[i64])| TrunEntry {
        duration: Some(u32::try_from(times[1] - times[0]).unwrap_or(u32::MAX)),
        size: Some(frame.data.len() as u32),
        flags: Some(if frame.is_keyframe || !track.is_video { KEYFRAME_FLAGS } else { DELTA_FRAME_FLAGS }),
        cts: Some(presentation(frame) - times[0]),
    };

    let samples = TrunSamples::Explicit(frames.iter().zip(decoding.windows(2)).map(sample).collect());
    Traf {
        tfhd: Tfhd { track_id, default_base_is_moof: true, ..Tfhd::default() },
        tfdt: Some(Tfdt { base_media_decode_time: first.unsigned_abs() }),
        trun: vec![Trun { data_offset: Some(0), samples }],
        ..Traf::default()
    }
}

/// The pieces of a media segment, whose timestamps are the cluster's plus `shift_ns`. Frames are not copied.
pub fn media_segment(cluster: &Cluster, sequence_number: u32, shift_ns: i64) -> Result<Vec<Bytes>, Error> {
    let mut moof = Moof { mfhd: Mfhd { sequence_number }, traf: Vec::new() };
    let mut pieces = vec![Bytes::new()];
    let mut starts = Vec::new();
    let mut data_bytes = 0;

    for (index, track) in cluster.header.tracks.iter().enumerate() {
        let frames: Vec<_> = cluster.frames.iter().filter(|frame| frame.track == index).collect();
        if !frames.is_empty() {
            moof.traf.push(traf(index as u32 + 1, track, &frames, shift_ns));
            starts.push(data_bytes);
            data_bytes += frames.iter().map(|frame| frame.data.len()).sum::<usize>();
            pieces.extend(frames.iter().map(|frame| frame.data.clone()));
        }
    }

    // The offsets do not change the length of the box.
    let data_start = encode(&moof)?.len() + BOX_HEADER_BYTES;
    for (trun, start) in moof.traf.iter_mut().flat_map(|traf| &mut traf.trun).zip(starts) {
        trun.data_offset = Some((data_start + start) as i32);
    }
    pieces[0] = [&encode(&moof)?[..], &((BOX_HEADER_BYTES + data_bytes) as u32).to_be_bytes(), b"mdat"].concat().into();
    Ok(pieces)
}
