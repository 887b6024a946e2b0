// Encodes DNS resource records, and decodes queries. Only this file imports dns-packet.

import { isIPv4 } from "node:net";
import { decode, encode } from "dns-packet";
import type { Answer, OptAnswer } from "dns-packet";

const HEADER_BYTES = 12;
/** The largest UDP response, and the largest query. HAProxy accepts no more. */
export const PAYLOAD_MAX_BYTES = 8_192;

const LABEL_MAX_BYTES = 63;
const DOT = 0x2e;
/** A compression pointer to the question's name, which directly follows the header. */
const QUESTION_NAME = Buffer.of(0xc0, HEADER_BYTES);

export interface Query {
  /** The name in lower case, without the final dot. */
  readonly name: string;
  readonly type: string;
  readonly class: string | undefined;
  /** The offset after the question section. */
  readonly questionEnd: number;
  readonly edns: Pick<OptAnswer, "udpPayloadSize" | "ednsVersion"> | null;
}

/** Returns null unless the packet is a well-formed query with one question. */
export function decodeQuery(packet: Buffer): Query | null {
  try {
    // Check the counts first, which bounds the decoder's work. A query may add an SOA, an OPT and a signature.
    const otherRecords = packet.readUInt16BE(6) + packet.readUInt16BE(8) + packet.readUInt16BE(10);
    if (packet.readUInt16BE(4) !== 1 || otherRecords > 3) return null;
    const { type, questions, additionals } = decode(packet);
    const question = questions?.[0];
    if (type !== "query" || question === undefined) return null;
    // The response copies the question's bytes, so the name must not be compressed.
    let end = HEADER_BYTES;
    for (let length; (length = packet.readUInt8(end++)) > 0; end += length)
      if (length > LABEL_MAX_BYTES) return null;
    return {
      name: (packet.lastIndexOf(DOT, end - 1) < HEADER_BYTES
        ? question.name
        : escapedName(packet)
      ).toLowerCase(),
      type: question.type,
      class: question.class,
      questionEnd: end + 4,
      edns: additionals?.find((record) => record.type === "OPT") ?? null,
    };
  } catch {
    return null; // the decoder throws if the packet is malformed
  }
}

/** Returns the question's name with each dot inside a label as `\046`. dns-packet decodes it like a separator. */
function escapedName(packet: Buffer): string {
  const labels: string[] = [];
  for (let at = HEADER_BYTES, length; (length = packet.readUInt8(at++)) > 0; at += length)
    labels.push(packet.toString("latin1", at, at + length).replaceAll(".", String.raw`\046`));
  return labels.join(".");
}

/** Encodes an A or AAAA record. Without a name, it has the question's. */
export function addressRecord(ip: string, ttl: number, name?: string): Buffer {
  const record = encodeRecord({ type: isIPv4(ip) ? "A" : "AAAA", name: name ?? ".", ttl, data: ip });
  return name === undefined ? withQuestionName(record) : record;
}

/** Returns an IP address as 8 or 32 hexadecimal digits. */
export function hexOf(ip: string): string {
  return addressRecord(ip, 0, ".")
    .subarray(isIPv4(ip) ? -4 : -16)
    .toString("hex");
}

/** The inverse of {@link hexOf}. */
export function ipOf(hex: string): string {
  return hex.length === 8 ? Buffer.from(hex, "hex").join(".") : hex.replaceAll(/.{4}(?!$)/g, "$&:");
}

/** Encodes an SRV record with the question's name. Its weight is 1, because HAProxy sends no traffic to 0. */
export function serviceRecord(target: string, port: number, ttl: number): Buffer {
  const data = { priority: 1, weight: 1, port, target };
  return withQuestionName(encodeRecord({ type: "SRV", name: ".", ttl, data }));
}

/** Encodes an NS record with the question's name. */
export function nameServerRecord(target: string, ttl: number): Buffer {
  return withQuestionName(encodeRecord({ type: "NS", name: ".", ttl, data: target }));
}

/** Encodes the SOA record, which makes resolvers cache a negative answer for `ttl` seconds (RFC 2308). */
export function soaRecord(domain: string, ttl: number): Buffer {
  // The zone has no secondary servers, so the serial and the transfer timers have no effect.
  const data = {
    mname: domain,
    rname: ".",
    serial: 1,
    refresh: 3_600,
    retry: 600,
    expire: 86_400,
    minimum: ttl,
  };
  return encodeRecord({ type: "SOA", name: domain, ttl, data });
}

/** Encodes the EDNS record of a response (RFC 6891). */
export function optRecord(extendedRcode: number): Buffer {
  const fields = {
    udpPayloadSize: PAYLOAD_MAX_BYTES,
    extendedRcode,
    ednsVersion: 0,
    flags: 0,
    flag_do: false,
  };
  return encodeRecord({ type: "OPT", name: ".", ...fields, options: [] });
}

function encodeRecord(record: Answer): Buffer {
  return encode({ answers: [record] }).subarray(HEADER_BYTES);
}

/** Replaces a record's root name, which is one byte. dns-packet does not compress names. */
function withQuestionName(record: Buffer): Buffer {
  return Buffer.concat([QUESTION_NAME, record.subarray(1)]);
}
