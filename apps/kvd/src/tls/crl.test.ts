import { X509Certificate } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { makeCa, makeCertificate, writeCrl } from "../../../../testing/harness/certificates.ts";
import { entryOf, loadCrl } from "./crl.ts";

const dir = mkdtempSync(join(tmpdir(), "kvd-crl-"));
afterAll(() => rmSync(dir, { recursive: true, force: true }));

const ca = makeCa(dir, "ca");
const leaf = makeCertificate(dir, "leaf", { ca, host: "127.0.0.1" });
const entry = entryOf(new X509Certificate(readFileSync(leaf.cert)));
const der = readFileSync(writeCrl(join(dir, "one"), ca, [leaf]));
const none = readFileSync(writeCrl(join(dir, "none"), ca, []));
const pemOf = (bytes: Buffer): string =>
  `-----BEGIN X509 CRL-----\n${bytes.toString("base64")}\n-----END X509 CRL-----\n`;
const element = (tag: number, ...parts: Buffer[]): Buffer =>
  Buffer.concat([Buffer.of(tag, Buffer.concat(parts).length), ...parts]);

async function load(content: string | Buffer): Promise<readonly string[]> {
  writeFileSync(join(dir, "crl"), content);
  return [...(await loadCrl(join(dir, "crl")))];
}

test.each([
  ["DER", der],
  ["PEM", pemOf(der)],
  ["PEM with a BOM, text and CRLF", `\uFEFFIssuer: ca\n${pemOf(der)}`.replaceAll("\n", "\r\n")],
  ["the second list in PEM", pemOf(none) + pemOf(der)],
  ["the second list in DER", Buffer.concat([none, der])],
])("reads %s", async (_, content) => {
  expect(await load(content)).toEqual([entry]);
});

test("reads a list without entries", async () => {
  expect(await load(none)).toEqual([]);
});

/** Returns a list with one entry. Each attribute of the issuer is the last byte of its OID, and its value. */
function listOf(serialHex: string, ...attributes: (readonly [number, Buffer])[]): Buffer {
  const sets = attributes.map(([type, value]) =>
    element(0x31, element(0x30, element(0x06, Buffer.of(0x55, 4, type)), value)),
  );
  const entries = element(0x30, element(0x30, element(0x02, Buffer.from(serialHex, "hex"))));
  const body = element(0x30, element(0x30), element(0x30, ...sets), element(0x17), entries);
  return element(0x30, body, element(0x30), element(0x03));
}

test.each([
  ["0080", "80"],
  ["00", "0"],
  ["0abc", "abc"],
  ["fb", "-5"],
])("reads the encoded serial number %s as %s", async (hex, printed) => {
  expect(await load(listOf(hex))).toEqual([`${printed} []`]);
});

test("an entry does not match the same serial number of another issuer", async () => {
  const other = readFileSync(writeCrl(join(dir, "other"), makeCa(dir, "other-ca"), [leaf]));

  const entries = await load(other);

  expect(entries).toHaveLength(1);
  expect(entries).not.toContain(entry);
});

test("an issuer matches in any string type, case, spacing and order", async () => {
  const [CN, O] = [3, 10];
  const utf8 = (text: string): Buffer => element(0x0c, Buffer.from(text));
  const expected = await load(listOf("01", [CN, utf8("Zoë CA")], [O, utf8("kv")]));
  const printable = element(0x13, Buffer.from("KV"));

  for (const name of [
    utf8(" zoë  ca"),
    element(0x14, Buffer.from("Zoë CA", "latin1")),
    element(0x1e, Buffer.from("Zoë CA", "utf16le").swap16()),
  ])
    expect(await load(listOf("01", [O, printable], [CN, name]))).toEqual(expected);
  expect(await load(listOf("01", [O, utf8("Zoë CA")], [CN, utf8("kv")]))).not.toEqual(expected);
});

test("rejects a certificate, and a file that is truncated anywhere", async () => {
  const certificate = readFileSync(leaf.cert);
  const contents = [
    certificate,
    new X509Certificate(certificate).raw,
    pemOf(none) + pemOf(der).slice(0, 100),
    ...Array.from(der.keys(), (length) => der.subarray(0, length)),
  ];

  for (const content of contents)
    await expect(load(content)).rejects.toMatchObject({ fields: { code: "tls-crl-malformed" } });
});
