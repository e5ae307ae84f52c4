//! The table of operations.

use millrace_aws::{Api, Operation, operation};

use crate::operations::{archive, get_media, hls, images, put_media, retention, streams, tags};
use crate::service::Video;

const WEBRTC: &str = "WebRTC is out of scope; send video with PutMedia, and play it with HLS.";
const EDGE: &str = "There is no edge agent.";
const SESSION: &str = "Authorized by the session URL.";

const fn missing(name: &'static str, route: &'static str, note: &'static str) -> Operation<Video> {
    Operation::not_implemented(name).route(route).note(note)
}

#[rustfmt::skip]
pub static API: Api<Video> = Api {
    signing_name: "kinesisvideo",
    target_prefix: "",
    operations: &[
        operation!("CreateStream", streams::create).route("POST /createStream")
            .note("The stream is ACTIVE when the call returns. The only storage tier is HOT."),
        operation!("DeleteStream", streams::delete).route("POST /deleteStream"),
        operation!("DescribeStream", streams::describe).route("POST /describeStream"),
        operation!("GetClip", archive::get_clip).consumes().route("POST /getClip").note("Returns fragmented MP4."),
        operation!("GetDataEndpoint", streams::get_data_endpoint).route("POST /getDataEndpoint"),
        operation!("GetHLSStreamingSessionURL", hls::create_session).route("POST /getHLSStreamingSessionURL")
            .note("DiscontinuityMode defaults to ON_DISCONTINUITY."),
        operation!("GetHLSMasterPlaylist", hls::master).route("GET /hls/v1/getHLSMasterPlaylist.m3u8").unsigned().note(SESSION),
        operation!("GetHLSMediaPlaylist", hls::media).route("GET /hls/v1/getHLSMediaPlaylist.m3u8").unsigned().note(SESSION),
        operation!("GetMP4InitFragment", hls::init).consumes().route("GET /hls/v1/getMP4InitFragment.mp4").unsigned().note(SESSION),
        operation!("GetMP4MediaFragment", hls::segment).consumes().route("GET /hls/v1/getMP4MediaFragment.mp4").unsigned().note(SESSION),
        operation!("GetTSFragment", hls::ts_segment).consumes().route("GET /hls/v1/getTSFragment.ts").unsigned().note(SESSION),
        operation!("GetImages", images::get_images).consumes().route("POST /getImages").note("Needs ffmpeg on the broker."),
        operation!("GetMedia", get_media::get_media).consumes().route("POST /getMedia"),
        operation!("GetMediaForFragmentList", get_media::for_fragment_list).consumes().route("POST /getMediaForFragmentList"),
        operation!("ListFragments", archive::list_fragments).route("POST /listFragments"),
        operation!("ListStreams", streams::list).route("POST /listStreams"),
        operation!("ListTagsForResource", tags::list).route("POST /ListTagsForResource"),
        operation!("ListTagsForStream", tags::list).route("POST /listTagsForStream"),
        operation!("PutMedia", put_media::put_media).produces().route("POST /putMedia").upload(),
        operation!("TagResource", tags::add_list).route("POST /TagResource"),
        operation!("TagStream", tags::add_map).route("POST /tagStream"),
        operation!("UntagResource", tags::remove).route("POST /UntagResource"),
        operation!("UntagStream", tags::remove).route("POST /untagStream"),
        operation!("UpdateDataRetention", retention::update).route("POST /updateDataRetention"),
        operation!("UpdateStream", streams::update).route("POST /updateStream"),
        missing("GetDASHStreamingSessionURL", "POST /getDASHStreamingSessionURL", "Use HLS."),
        missing("CreateSignalingChannel", "POST /createSignalingChannel", WEBRTC),
        missing("DeleteSignalingChannel", "POST /deleteSignalingChannel", WEBRTC),
        missing("DescribeMappedResourceConfiguration", "POST /describeMappedResourceConfiguration", WEBRTC),
        missing("DescribeMediaStorageConfiguration", "POST /describeMediaStorageConfiguration", WEBRTC),
        missing("DescribeSignalingChannel", "POST /describeSignalingChannel", WEBRTC),
        missing("GetIceServerConfig", "POST /v1/get-ice-server-config", WEBRTC),
        missing("GetSignalingChannelEndpoint", "POST /getSignalingChannelEndpoint", WEBRTC),
        missing("JoinStorageSession", "POST /joinStorageSession", WEBRTC),
        missing("JoinStorageSessionAsViewer", "POST /joinStorageSessionAsViewer", WEBRTC),
        missing("ListSignalingChannels", "POST /listSignalingChannels", WEBRTC),
        missing("SendAlexaOfferToMaster", "POST /v1/send-alexa-offer-to-master", WEBRTC),
        missing("UpdateMediaStorageConfiguration", "POST /updateMediaStorageConfiguration", WEBRTC),
        missing("UpdateSignalingChannel", "POST /updateSignalingChannel", WEBRTC),
        missing("DeleteEdgeConfiguration", "POST /deleteEdgeConfiguration", EDGE),
        missing("DescribeEdgeConfiguration", "POST /describeEdgeConfiguration", EDGE),
        missing("ListEdgeAgentConfigurations", "POST /listEdgeAgentConfigurations", EDGE),
        missing("StartEdgeConfigurationUpdate", "POST /startEdgeConfigurationUpdate", EDGE),
        missing("DescribeImageGenerationConfiguration", "POST /describeImageGenerationConfiguration", ""),
        missing("DescribeNotificationConfiguration", "POST /describeNotificationConfiguration", ""),
        missing("DescribeStreamStorageConfiguration", "POST /describeStreamStorageConfiguration", ""),
        missing("UpdateImageGenerationConfiguration", "POST /updateImageGenerationConfiguration", ""),
        missing("UpdateNotificationConfiguration", "POST /updateNotificationConfiguration", ""),
        missing("UpdateStreamStorageConfiguration", "POST /updateStreamStorageConfiguration", ""),
    ],
};
