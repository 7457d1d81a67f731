// Logs in with kafkajs, writes a record, and reads it when the first session has expired. Prints the record.
//
//   node logins.js '{"servers": ..., "mechanism": ..., ...}'    see Login in test_cluster_logins.py
"use strict";

const { readFileSync } = require("fs");
const { setTimeout } = require("timers/promises");
const { Kafka, Partitioners, logLevel } = require("kafkajs");

async function main({ servers, topic, mechanism, user, password, authority, identity, pause }) {
  const ssl = { ca: readFileSync(authority) };
  let sasl = { mechanism, username: user, password, oauthBearerProvider: async () => ({ value: password }) };
  if (mechanism === "TLS") {
    [sasl, ssl.key, ssl.cert] = [undefined, readFileSync(identity), readFileSync(identity)];
  }
  // kafkajs logs in again this long before the end of a session.
  const reauthenticationThreshold = pause * 500;
  const kafka = new Kafka({ brokers: [servers], ssl, sasl, reauthenticationThreshold, connectionTimeout: 10000, logLevel: logLevel.NOTHING });
  const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner });
  await producer.connect();
  await producer.send({ topic, messages: [{ value: "hello" }] });
  const consumer = kafka.consumer({ groupId: topic, maxWaitTimeInMs: 100 });
  await consumer.connect();
  await consumer.subscribe({ topics: [topic], fromBeginning: true });
  await setTimeout(pause * 1000);
  const { message } = await new Promise((eachMessage, reject) => consumer.run({ eachMessage }).catch(reject));
  console.log(String(message.value));
  process.exit(0);
}

main(JSON.parse(process.argv[2])).catch((error) => {
  console.log(`FAILED ${error.stack}`);
  process.exit(1);
});
