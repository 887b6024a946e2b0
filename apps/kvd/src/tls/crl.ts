// Reads certificate revocation lists (RFC 5280) in DER or PEM format. An entry counts only for certificates of the
// list's issuer. As in etcd, a list's signature and expiry are not checked.
//
// OpenSSL's own check would reject every certificate of a CA whose list is missing or has expired. The X.509
// library would block the event loop while it decodes a long list.

import type { X509Certificate } from "node:crypto";
import { readFile } from "node:fs/promises";
import { normalizePem } from "@kv/client/internal";
import { KvdError } from "../errors.ts";
import { isSystemError, systemErrorReason } from "../log/system-error.ts";

/** A DER value. */
interface Element {
  readonly tag: number;
  readonly content: Buffer;
}

const INTEGER = 0x02;
const BIT_STRING = 0x03;
const TELETEX_STRING = 0x14;
const UTC_TIME = 0x17;
const GENERALIZED_TIME = 0x18;
const BMP_STRING = 0x1e;
const SEQUENCE = 0x30;
const LONG_LENGTH = 0x80;

const PEM_BEGIN = "-----BEGIN X509 CRL-----";
const PEM_BLOCK = /-----BEGIN X509 CRL-----([\sA-Za-z\d+/=]+)-----END X509 CRL-----/g;

/**
 * Returns the entries of all lists in the file, in the form of {@link entryOf}.
 *
 * @throws {KvdError} `E_TLS`
 */
export async function loadCrl(file: string): Promise<ReadonlySet<string>> {
  try {
    return parseCrl(await readFile(file));
  } catch (cause) {
    if (isSystemError(cause)) {
      const fields = { code: "tls-file-unreadable" };
      throw new KvdError("E_TLS", `open ${file}: ${systemErrorReason(cause)}`, { fields, cause });
    }
    if (!(cause instanceof RangeError)) throw cause;
    throw new KvdError("E_TLS", "file is not a complete CRL in DER or PEM format", {
      fields: { code: "tls-crl-malformed", file },
    });
  }
}

/** Returns the entry that would revoke a certificate, as `SERIAL ISSUER`, or null if it is not valid DER. */
export function entryOf(certificate: X509Certificate): string | null {
  try {
    const [body] = childrenOf(elementsOf(certificate.raw)[0]);
    const fields = childrenOf(body);
    const serial = fields.find(({ tag }) => tag === INTEGER);
    return `${serialOf(serial)} ${issuerIn(fields)}`;
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    return null;
  }
}

/** @throws {RangeError} if the bytes are not one or more complete lists. */
function parseCrl(bytes: Buffer): ReadonlySet<string> {
  const lists = elementsOf(toDer(bytes));
  check(lists.length > 0);
  return new Set(lists.flatMap(entriesOf));
}

function toDer(bytes: Buffer): Buffer {
  const text = normalizePem(bytes);
  if (!text.includes(PEM_BEGIN)) return bytes;
  const blocks = Array.from(text.matchAll(PEM_BLOCK), ([, base64 = ""]) => Buffer.from(base64, "base64"));
  check(blocks.length === text.split(PEM_BEGIN).length - 1);
  return Buffer.concat(blocks);
}

function entriesOf(list: Element): readonly string[] {
  const [body, , signature] = childrenOf(list);
  check(signature?.tag === BIT_STRING);
  // The body has an optional version, the algorithm, the issuer, one or two dates, and the optional entries.
  // A certificate has no date at this level.
  const fields = childrenOf(body);
  const lastDate = fields.findLastIndex(({ tag }) => tag === UTC_TIME || tag === GENERALIZED_TIME);
  check(lastDate !== -1);
  const entries = fields[lastDate + 1];
  if (entries?.tag !== SEQUENCE) return [];
  const issuer = issuerIn(fields);
  return childrenOf(entries).map((entry) => `${serialOf(childrenOf(entry)[0])} ${issuer}`);
}

/** Formats a signed integer in hexadecimal. Some CAs have issued negative serial numbers. */
function serialOf(integer: Element | undefined): string {
  check(integer?.tag === INTEGER && integer.content.length > 0);
  const { content } = integer;
  return BigInt.asIntN(content.length * 8, BigInt(`0x${content.toString("hex")}`)).toString(16);
}

/**
 * Returns the issuer in the body of a certificate or list, where it follows the algorithm. The result ignores the
 * order, string types, case and spacing of the attributes, because some tools encode a CA's name again for its CRL.
 */
function issuerIn(fields: readonly Element[]): string {
  const [, name] = fields.filter(({ tag }) => tag === SEQUENCE);
  const attributes = childrenOf(name).flatMap((set) => elementsOf(set.content));
  return JSON.stringify(attributes.map(attributeOf).toSorted());
}

function attributeOf(attribute: Element): string {
  const [type, value] = childrenOf(attribute);
  check(type !== undefined && value !== undefined);
  const text = textOf(value).trim().replaceAll(/\s+/g, " ").toLowerCase();
  return `${type.content.toString("hex")}=${text}`;
}

function textOf({ tag, content }: Element): string {
  if (tag === BMP_STRING) return Buffer.from(content).swap16().toString("utf16le");
  return content.toString(tag === TELETEX_STRING ? "latin1" : "utf8");
}

function childrenOf(element: Element | undefined): readonly Element[] {
  check(element?.tag === SEQUENCE);
  return elementsOf(element.content);
}

function elementsOf(bytes: Buffer): readonly Element[] {
  const elements: Element[] = [];
  for (let at = 0; at < bytes.length;) {
    const first = bytes.readUInt8(at + 1);
    const lengthBytes = first < LONG_LENGTH ? 0 : first - LONG_LENGTH;
    const length = first < LONG_LENGTH ? first : bytes.readUIntBE(at + 2, lengthBytes);
    const start = at + 2 + lengthBytes;
    check(start + length <= bytes.length);
    elements.push({ tag: bytes.readUInt8(at), content: bytes.subarray(start, start + length) });
    at = start + length;
  }
  return elements;
}

/** Throws the same type of error as a read beyond the end of a buffer. */
function check(isWellFormed: boolean): asserts isWellFormed {
  if (!isWellFormed) throw new RangeError("malformed CRL");
}
