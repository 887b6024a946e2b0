// Reads certificate revocation lists (RFC 5280) in DER or PEM format. As in etcd, only the serial numbers count:
// a list's issuer, signature and expiry are not checked.
//
// OpenSSL's own check would reject every certificate of a CA whose list is missing or has expired. The X.509
// library would block the event loop while it decodes a long list.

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
const UTC_TIME = 0x17;
const GENERALIZED_TIME = 0x18;
const SEQUENCE = 0x30;
const LONG_LENGTH = 0x80;

const PEM_BEGIN = "-----BEGIN X509 CRL-----";
const PEM_BLOCK = /-----BEGIN X509 CRL-----([\sA-Za-z\d+/=]+)-----END X509 CRL-----/g;

/**
 * Returns the serial numbers of all lists in the file, in the form of {@link normalizeSerial}.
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

/** Converts a hexadecimal serial number to lower case without leading zeros. */
export function normalizeSerial(hex: string): string {
  return hex.toLowerCase().replace(/^(-?)0+(?=.)/, "$1");
}

/** @throws {RangeError} if the bytes are not one or more complete lists. */
function parseCrl(bytes: Buffer): ReadonlySet<string> {
  const lists = elementsOf(toDer(bytes));
  check(lists.length > 0);
  return new Set(lists.flatMap(serialsOf));
}

function toDer(bytes: Buffer): Buffer {
  const text = normalizePem(bytes);
  if (!text.includes(PEM_BEGIN)) return bytes;
  const blocks = Array.from(text.matchAll(PEM_BLOCK), ([, base64 = ""]) => Buffer.from(base64, "base64"));
  check(blocks.length === text.split(PEM_BEGIN).length - 1);
  return Buffer.concat(blocks);
}

function serialsOf(list: Element): readonly string[] {
  const [body, , signature] = childrenOf(list);
  check(signature?.tag === BIT_STRING);
  // The body has an optional version, the algorithm, the issuer, one or two dates, and the optional entries.
  // A certificate has no date at this level.
  const fields = childrenOf(body);
  const lastDate = fields.findLastIndex(({ tag }) => tag === UTC_TIME || tag === GENERALIZED_TIME);
  check(lastDate !== -1);
  const entries = fields[lastDate + 1];
  if (entries?.tag !== SEQUENCE) return [];
  return childrenOf(entries).map((entry) => {
    const [serial] = childrenOf(entry);
    check(serial?.tag === INTEGER);
    return hexOf(serial.content);
  });
}

/** Formats a signed integer as `X509Certificate` does. Some CAs have issued negative serial numbers. */
function hexOf(integer: Buffer): string {
  const hex = integer.toString("hex");
  if (integer.readInt8(0) >= 0) return normalizeSerial(hex);
  return BigInt.asIntN(integer.length * 8, BigInt(`0x${hex}`)).toString(16);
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
