// Assembles the response to a DNS query from a zone's encoded records (RFC 1035, section 4.1).

import { PAYLOAD_MAX_BYTES, decodeQuery, optRecord } from "./records.ts";
import type { Query } from "./records.ts";
import { NO_RECORDS } from "./zone.ts";
import type { Zone } from "./zone.ts";

const Flag = { Response: 0x8000, Opcode: 0x7800, Authoritative: 0x400, Truncated: 0x200, Recursion: 0x100 };
const Rcode = { NoError: 0, ServFail: 2, NxDomain: 3, NotImp: 4, Refused: 5 };

const UDP_MIN_BYTES = 512;
const TCP_MAX_BYTES = 65_535;
const OPT = optRecord(0);
const OPT_BADVERS = optRecord(1);
const NONE: readonly Buffer[] = [];

/** Returns the response, or null if the packet is malformed or is itself a response. */
export function respond(zone: Zone, packet: Buffer, transport: "udp" | "tcp"): Buffer | null {
  const query = decodeQuery(packet);
  if (query === null) return null;
  const { name, type, edns } = query;
  if (edns !== null && edns.ednsVersion !== 0) return assemble(packet, query, Rcode.NoError);
  if ((packet.readUInt16BE(2) & Flag.Opcode) !== 0) return assemble(packet, query, Rcode.NotImp);
  if (!zone.covers(name) || query.class !== "IN" || type === "AXFR" || type === "IXFR")
    return assemble(packet, query, Rcode.Refused);
  if (!zone.isLoaded) return assemble(packet, query, Rcode.ServFail);

  const records = zone.lookup(name, type);
  const { answers, additionals } = records ?? NO_RECORDS;
  const flags = Flag.Authoritative | (records === null ? Rcode.NxDomain : Rcode.NoError);
  if (answers.length === 0) return assemble(packet, query, flags, NONE, [zone.soa]);

  const udpBytes = Math.min(Math.max(edns?.udpPayloadSize ?? 0, UDP_MIN_BYTES), PAYLOAD_MAX_BYTES);
  const limitBytes = transport === "tcp" ? TCP_MAX_BYTES : udpBytes;
  let freeBytes = limitBytes - query.questionEnd - (edns === null ? 0 : OPT.length);
  // TC requests a retry over TCP. If the TCP response has it too, Unbound 1.17 returns SERVFAIL.
  const truncated = transport === "udp" ? Flag.Truncated : 0;
  let count = 0;
  for (const record of answers) {
    freeBytes -= record.length;
    // HAProxy 2.6 uses a truncated answer as it is. A subset that varied would make it remove healthy backends.
    if (freeBytes < 0) return assemble(packet, query, flags | truncated, answers.slice(0, count));
    count++;
  }
  return assemble(
    packet,
    query,
    flags,
    shuffled(answers),
    NONE,
    sizeOf(additionals) > freeBytes ? NONE : additionals,
  );
}

function assemble(
  packet: Buffer,
  { questionEnd, edns }: Query,
  flags: number,
  answers = NONE,
  soa = NONE,
  additionals = NONE,
): Buffer {
  // Copy the ID and the question unchanged, because resolvers verify the case of the name.
  const parts = [packet.subarray(0, questionEnd)].concat(answers, soa, additionals);
  if (edns !== null) parts.push(edns.ednsVersion === 0 ? OPT : OPT_BADVERS);
  const response = Buffer.concat(parts);
  response.writeUInt16BE(
    Flag.Response | flags | (packet.readUInt16BE(2) & (Flag.Opcode | Flag.Recursion)),
    2,
  );
  response.writeUInt16BE(answers.length, 6);
  response.writeUInt16BE(soa.length, 8);
  response.writeUInt16BE(additionals.length + (edns === null ? 0 : 1), 10);
  return response;
}

function sizeOf(records: readonly Buffer[]): number {
  let bytes = 0;
  for (const record of records) bytes += record.length;
  return bytes;
}

/** Spreads the load of clients that use only the first record. */
function shuffled(records: readonly Buffer[]): readonly Buffer[] {
  const result: Buffer[] = [];
  for (const record of records) {
    const at = Math.floor(Math.random() * (result.length + 1));
    result.push(result[at] ?? record);
    result[at] = record;
  }
  return result;
}
