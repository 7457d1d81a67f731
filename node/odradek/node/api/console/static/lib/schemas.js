// Finds the schemas with which the keys and values of a topic are written, whichever way its producers name subjects.

import { READ_UNCOMMITTED, call, callEach, get } from "./api.js";
import { schemaIdOf } from "./decoding.js";

const SAMPLE_RECORDS = 100;
const SAMPLE_IDS_MAX = 10;
/** Enough for the id of the schema. */
const SAMPLE_BYTES = 6;
/** The end of a subject of TopicRecordNameStrategy. */
const TYPE_NAME = /^(\w+\.)*[A-Z]\w*$/;

/**
 * Returns for "key" and "value" whether that part `isExpected` to have a schema, and the `candidates` for it.
 * A candidate has a `label`, and a `subject` or an `id`. `topic` is a Topic of the API.
 */
export async function findSchemas(topic, hasRegistry, options) {
  const [subjects, records] = await Promise.all([
    hasRegistry ? get(`subjects?subjectPrefix=${encodeURIComponent(`${topic.name}-`)}`, options) : [],
    newestRecords(topic.name, options),
  ]);
  const bySubject = (subject) => ({ label: subject, subject });
  const byId = async (id) => {
    const names = await get(`schemas/ids/${id}/subjects`, options);
    return { label: `${names.join(", ")} (id ${id})`, id };
  };
  const find = async (part) => {
    const ownSubject = `${topic.name}-${part}`;
    const isByType = /RecordNameStrategy$/.test(topic.configs[`confluent.${part}.subject.name.strategy`]);
    if (!isByType && subjects.includes(ownSubject)) return { isExpected: true, candidates: [bySubject(ownSubject)] };

    const ids = [...new Set(records.map((one) => schemaIdOf(one[part])).filter(Boolean))].slice(0, SAMPLE_IDS_MAX);
    const used = hasRegistry ? (await callEach(ids, byId)).filter(Boolean) : [];
    // Such a subject does not say which part it is for. Few keys are records, and many are numbers that look like ids.
    const isLikely = part === "value" || isByType;
    const typed = subjects.filter((one) => isLikely && TYPE_NAME.test(one.slice(topic.name.length + 1)));
    const candidates = used.length ? used : typed.map(bySubject);
    const isValidated = topic.configs[`confluent.${part}.schema.validation`] === "true";
    return { isExpected: candidates.length > 0 || isByType || isValidated || (isLikely && ids.length > 0), candidates };
  };
  return { key: await find("key"), value: await find("value") };
}

async function newestRecords(topic, options) {
  const sample = { limit: SAMPLE_RECORDS, maxFieldBytes: SAMPLE_BYTES, isolationLevel: READ_UNCOMMITTED };
  try {
    const { records } = await call("RecordService/ReadRecords", { topic, backward: true, ...sample }, options);
    return records.map((one) => one.record);
  } catch (error) {
    // A user who may only write has the subjects and the settings to go by.
    if (error.code === "permission_denied" || error.reason === "THROTTLING_QUOTA_EXCEEDED") return [];
    throw error;
  }
}
