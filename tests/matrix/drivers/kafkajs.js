// Drives KafkaJS. The matrix's README describes the protocol.
"use strict";

const readline = require("node:readline");
const { Kafka, logLevel } = require("kafkajs");

const clients = new Map();
const transactions = new Map();

function report(name, kind, text) {
  console.log(`${name} ${kind} ${String(text).replaceAll("\n", " ")}`);
}

function createKafka(name, brokers) {
  return new Kafka({
    clientId: name,
    brokers: brokers.split(","),
    logLevel: logLevel.NOTHING,
    // A busy machine can exceed the default of 1 s.
    connectionTimeout: 30000,
  });
}

function openProducer(name, metadataAgeMs, brokers, options) {
  const kafka = createKafka(name, brokers);
  clients.set(name, kafka.producer({ idempotent: true, metadataMaxAge: Number(metadataAgeMs), ...options }));
  return clients.get(name).connect();
}

async function consume(name, metadataAgeMs, brokers, ...topics) {
  const consumer = createKafka(name, brokers).consumer({
    groupId: name,
    metadataMaxAge: Number(metadataAgeMs),
    maxBytesPerPartition: 4096,
    maxWaitTimeInMs: 500,
    // After an outage, the consumer joins as a new member and waits for its old session to expire.
    sessionTimeout: 10000,
  });
  clients.set(name, consumer);
  consumer.on(consumer.events.CRASH, ({ payload }) => report(name, "error", payload.error));

  await consumer.connect();
  await consumer.subscribe({ topics, fromBeginning: true });
  await consumer.run({ eachMessage: async ({ message }) => report(name, "record", message.value) });
}

function send(name, key, value) {
  const sender = transactions.get(name) ?? clients.get(name);
  return sender.send({ topic: name, messages: [{ key, value }] });
}

function sendOffset(name, offset) {
  const topics = [{ topic: name, partitions: [{ partition: 0, offset }] }];
  return transactions.get(name).sendOffsets({ consumerGroupId: name, topics });
}

const commands = {
  idempotent: openProducer,
  transactional: (name, ageMs, brokers) =>
    openProducer(name, ageMs, brokers, { transactionalId: name, transactionTimeout: 600000 }),
  send,
  begin: async (name) => transactions.set(name, await clients.get(name).transaction()),
  offset: sendOffset,
  commit: (name) => transactions.get(name).commit(),
  abort: (name) => transactions.get(name).abort(),
  close: (name) => clients.get(name).disconnect(),
  consume,
  leave: (name) => clients.get(name).disconnect(),
};

async function respond(line) {
  const [name, command, ...words] = line.split(" ");
  try {
    await commands[command](name, ...words);
    report(name, "ok", "");
  } catch (error) {
    report(name, "error", error);
  }
}

readline.createInterface({ input: process.stdin }).on("line", respond).on("close", () => process.exit(0));
