// The rights to the streams that test_video.js has created. The authorizer allows what no ACL covers.
"use strict";

const assert = require("node:assert/strict");
const { ORIGINS, eventually, millrace, open, request, run } = require("./support");

const BASE = `${ORIGINS[0]}/console/`;
const addAcl = (topic, ...flags) => millrace(["acl", "add", "ANONYMOUS", "describe", "topic", topic, ...flags]);

async function playingNeedsRead(ui) {
  assert.equal((await request(`${BASE}video-clip?name=door`)).status, 200);
  addAcl("__video.door");
  await eventually(async () => assert.equal(await ui.go("video?name=door"), 403));
  assert.equal((await request(`${BASE}video-clip?name=door`)).status, 403);
  await ui.go("video-streams");
  await ui.see("door");
}

async function listingNeedsDescribe(ui) {
  for (const [page, topic] of [["streams", "clicks"], ["delivery-streams", "__firehose.archive"], ["video-streams", "__video.door"]]) {
    await ui.go(page);
    assert.equal((await ui.rows()).length, 1, page);
    addAcl(topic, "--deny");
    await eventually(async () => {
      assert.equal(await ui.go(page), 200);
      assert.deepEqual(await ui.rows(), []);
    });
  }
}

run(() => open(BASE), [playingNeedsRead, listingNeedsDescribe]);
