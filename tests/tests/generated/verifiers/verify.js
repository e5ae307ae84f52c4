// The Node.js client of handshakes.py.
"use strict";

const { once } = require("node:events");
const fs = require("node:fs");
const net = require("node:net");
const tls = require("node:tls");

async function verify(port, ca, host) {
  // With `socket`, the host is only verified, and never resolved.
  const connection = tls.connect({ socket: net.connect(port, "127.0.0.1"), host, ca: fs.readFileSync(ca) });
  try {
    await once(connection, "secureConnect");
    return "ok";
  } catch (error) {
    return error.code;
  } finally {
    connection.destroy();
  }
}

async function main(port, ...pairs) {
  for (let i = 0; i < pairs.length; i += 2) {
    console.log(await verify(Number(port), pairs[i], pairs[i + 1]));
  }
}

main(...process.argv.slice(2));
