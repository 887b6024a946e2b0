// Tests which clients a TLS listener accepts, initially and after a certificate reload.

import { once } from "node:events";
import { get } from "node:https";
import type { TlsOptions } from "node:tls";
import { describe, expect, test } from "vitest";
import { rememberingLogger } from "../../test/support/remembering-logger.ts";
import { TEST_CERTIFICATE, TEST_KEY } from "../../test/support/test-certificate.ts";
import type { Listener } from "./engine.ts";
import { listenKv } from "./kv/kv.ts";
import { changedTls, tlsWarnings } from "./tls-options.ts";
import { listenNode } from "./node/node.ts";

const PAIR = { cert: TEST_CERTIFICATE, key: TEST_KEY };
const CRL = "-----BEGIN X509 CRL-----\nAAAA\n-----END X509 CRL-----\n";
const CLOSED = { ...PAIR, ca: TEST_CERTIFICATE, requestCert: true };

async function statusAt(listener: Listener, own: object): Promise<number> {
  const [response] = await once(
    get(listener.url, { ...own, ca: TEST_CERTIFICATE, agent: false }),
    "response",
  );
  return response.statusCode;
}

describe.each([
  ["kv", listenKv],
  ["node", listenNode],
])("%s", (_, engine) => {
  const listen = (tls: TlsOptions, lines: string[] = []): Promise<Listener> =>
    engine(() => ({ status: 204, headers: [], body: null }), {
      host: "127.0.0.1",
      port: 0,
      tls,
      logger: rememberingLogger(lines),
    });

  test.each([
    ["a pair", PAIR],
    ["a pair and no authority", { ...PAIR, ca: undefined }],
    ["authorities", { ca: [TEST_CERTIFICATE] }],
    ["a certificate for the same key", { cert: TEST_CERTIFICATE }],
  ])("reloading %s keeps the other options", async (_what, change) => {
    await using listener = await listen(CLOSED);

    listener.useCertificates(change);

    expect(await statusAt(listener, PAIR)).toBe(204);
    await expect(statusAt(listener, {})).rejects.toThrow(/certificate|hang up|ECONNRESET/);
  });

  test.each([
    [{ ...PAIR, ca: "" }, "tls.ca is empty"],
    [{ ...PAIR, ca: "", requestCert: false }, "tls.ca is empty"],
    [{ ca: ["\n"] }, "tls.ca is empty"],
    [{ ca: TEST_CERTIFICATE + TEST_CERTIFICATE.slice(0, 200) }, "or not valid PEM"],
    [{ cert: "" }, "tls.cert is empty"],
    [{ pfx: "" }, "tls.pfx is empty"],
    [{ key: Buffer.alloc(0) }, "tls.key is empty"],
  ])("rejects a reload from an empty file and keeps the old options (%#)", async (change, message) => {
    await using listener = await listen(CLOSED);

    expect(() => listener.useCertificates(change)).toThrow(message);

    expect(await statusAt(listener, PAIR)).toBe(204);
  });

  test.each(["requestCert", "rejectUnauthorized"])("rejects enabling %s on a reload", async (option) => {
    await using listener = await listen({ ...CLOSED, [option]: false });

    expect(() => listener.useCertificates({ [option]: true })).toThrow(`tls.${option} cannot be added`);
  });

  test.each([{ crl: "" }, { pfx: "" }])("treats %j as unset, at startup and on reload", async (blank) => {
    await using listener = await listen({ ...CLOSED, ...blank });

    listener.useCertificates({ ...CLOSED, ...blank });

    expect(await statusAt(listener, PAIR)).toBe(204);
    await expect(statusAt(listener, {})).rejects.toThrow(/certificate|hang up|ECONNRESET/);
  });

  test.each<[object, string | RegExp]>([
    [{ requestCert: "true" }, "tls.requestCert must be true or false"],
    [{ requestCert: null }, "tls.requestCert must be true or false if tls.ca is set"],
    [{ requestCert: undefined }, "tls.requestCert must be true or false if tls.ca is set"],
    [{ ca: undefined }, "tls.requestCert needs tls.ca"],
    [{ requestCert: 1 }, "tls.requestCert must be true or false"],
    [{ ca: "" }, "tls.ca is empty"],
    [{ crl: Buffer.alloc(0) }, /crl/i],
    [{ ca: false }, "tls.ca is empty"],
    [{ ca: "/etc/kv/ca.pem" }, "or not valid PEM"],
    [{ key: undefined }, "tls.cert and tls.key must be set together"],
  ])("fails to listen with %j", async (slip, message) => {
    await expect(listen({ ...CLOSED, ...slip })).rejects.toThrow(message);
  });

  test.each<[object, string]>([
    [{ rejectUnauthorized: false }, "are not verified"],
    [{ crl: "" }, "crl is empty, so revoked certificates are accepted"],
  ])("warns if client authentication is weaker than it appears (%#)", async (slip, warning) => {
    const lines: string[] = [];

    await (await listen({ ...CLOSED, ...slip }, lines)).close();

    expect(lines).toEqual([expect.stringContaining(warning)]);
  });

  test("warns once about a weakness that a reload introduces", async () => {
    const lines: string[] = [];
    await using listener = await listen({ ...CLOSED, ticketKeys: Buffer.alloc(48) }, lines);

    for (let i = 0; i < 2; i++) listener.useCertificates({ crl: [] });

    expect(lines).toEqual([expect.stringContaining("revoked certificates may be accepted")]);
  });

  test.each([false, true])("a CA with requestCert %s logs no warning", async (requestCert) => {
    const lines: string[] = [];

    await (await listen({ ...PAIR, ca: TEST_CERTIFICATE, requestCert }, lines)).close();

    expect(lines).toEqual([]);
  });
});

test("an empty list clears the CRLs, but an empty file does not", () => {
  const inUse = { ...CLOSED, crl: CRL };

  expect(() => changedTls(inUse, { crl: "" })).toThrow("tls.crl is empty");
  expect(changedTls(inUse, PAIR).crl).toBe(inUse.crl);
  expect(changedTls(inUse, { crl: [] }).crl).toEqual([]);
});

test("cert and key may be blank if pfx is set", () => {
  const own = { pfx: Buffer.of(1), cert: "", key: "" };

  expect(changedTls(CLOSED, own)).toMatchObject(own);
  expect(() => changedTls({ pfx: own.pfx }, { key: "" })).toThrow("tls.key is empty");
});

test("rejects several CRLs in one string, because Node reads only the first", () => {
  expect(() => changedTls(CLOSED, { crl: CRL + CRL })).toThrow("tls.crl has several CRLs in one string");
  expect(changedTls(CLOSED, { crl: [CRL, CRL] }).crl).toHaveLength(2);
});

test.each<[TlsOptions, string]>([
  [{ pfx: Buffer.of(1) }, "any CA in pfx"],
  [{ crl: CRL, SNICallback: () => {} }, "revoked certificates may be accepted"],
])("warns about options that bypass ca and crl (%#)", (more, warning) => {
  expect(tlsWarnings({ ...CLOSED, ...more })).toEqual([expect.stringContaining(warning)]);
});

test("reports all warnings, not only the first", () => {
  const tls = { requestCert: true, pfx: Buffer.of(1), crl: CRL, ticketKeys: Buffer.alloc(48) };

  expect(tlsWarnings(tls).join("\n")).toMatch(/in pfx.*revoked/s);
});
