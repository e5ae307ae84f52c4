// The video player, on one open node.
"use strict";

const assert = require("node:assert/strict");
const { execFileSync } = require("node:child_process");
const { ORIGINS, aws, eventually, open, run } = require("./support");

const BASE = `${ORIGINS[0]}/console/`;

async function aClipPlays(ui) {
  await ui.go("video-streams");
  await ui.see("No video streams");
  execFileSync("ffmpeg", "-v error -f lavfi -i testsrc=size=320x180:rate=10:duration=4 -c:v libx264 -pix_fmt yuv420p -g 10 door.mkv".split(" "));
  execFileSync(process.env.MILLRACE, ["video", "put", "door", "door.mkv", "--create", "--endpoint-url", process.env.AWS_ENDPOINT_URL]);
  await ui.go("video-streams");
  await ui.shot("video-streams");
  await ui.follow("link", "door");
  await eventually(async () => {
    const state = await ui.page.locator("video").evaluate((video) => [video.videoWidth, video.currentTime > 1, video.error]);
    assert.deepEqual(state, [320, true, null]);
  });
  await ui.shot("video");
  await ui.go("video?name=absent");
  await ui.see("millrace video put", "#offline");
}

async function createOtherStreams() {
  await aws("Kinesis.CreateStream", { StreamName: "clicks", ShardCount: 1 });
  const destination = { RoleARN: "arn:aws:iam::000000000000:role/firehose", BucketARN: "arn:aws:s3:::archive" };
  await aws("Firehose.CreateDeliveryStream", { DeliveryStreamName: "archive", ExtendedS3DestinationConfiguration: destination });
}

run(() => open(BASE), [aClipPlays, createOtherStreams]);
