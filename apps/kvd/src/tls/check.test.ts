import { X509Certificate } from "node:crypto";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { Certificates, expiryText, namesakeAmong } from "./certificates.ts";
import { recordingLogger } from "./recording-logger.test.support.ts";

const certificate = { validFrom: "Jan  1 00:00:00 2026 GMT", validTo: "Dec 31 00:00:00 2026 GMT" };

test.each([
  ["2025-12-31", "is not valid before Jan  1 00:00:00 2026 GMT: is the clock of this machine right?"],
  ["2026-06-01", null],
  ["2026-12-01", null],
  ["2026-12-02", "expires in 29 days, on Dec 31 00:00:00 2026 GMT"],
  ["2026-12-30T12:00", "expires in 0 days, on Dec 31 00:00:00 2026 GMT"],
  ["2027-01-01", "has expired on Dec 31 00:00:00 2026 GMT: clients and members refuse it"],
])("on %s: %s", (day, text) => {
  expect(expiryText(certificate, Date.parse(`${day}Z`))).toBe(text);
});

/** `openssl req -x509 -subj /CN=etcd-ca`, twice, and a certificate of the first, without key identifiers as OpenSSL 1.1 makes them. */
const [FIRST, SECOND, MEMBER] = [
  `-----BEGIN CERTIFICATE-----
MIIBOTCB4aADAgECAhRVFcgPSmY9IRkYQna3Zfsg0kW59zAKBggqhkjOPQQDAjAS
MRAwDgYDVQQDDAdldGNkLWNhMCAXDTI2MTIyNDIxNTU1N1oYDzIxMjYxMTMwMjE1
NTU3WjASMRAwDgYDVQQDDAdldGNkLWNhMFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcD
QgAEcq+J8pVKLoiThuKYK2UHqRei/Zns9SrpR92Ww+cHt7Zf1Z/TWB7WQKin+dIb
kGZyp8khlff9aHd7+3PSQeh8yaMTMBEwDwYDVR0TAQH/BAUwAwEB/zAKBggqhkjO
PQQDAgNHADBEAiAUUeSMdGDTK6x72h9J6Fofs8fsJOFxk0lZc5HORkhxTAIgQGp3
/v/k9TV1we0uGODdC69yux78CLUgtUT1GzcCPNI=
-----END CERTIFICATE-----`,
  `-----BEGIN CERTIFICATE-----
MIIBOTCB4aADAgECAhRyo78e9ie+RwVmsHKwJSJ8rEZM3DAKBggqhkjOPQQDAjAS
MRAwDgYDVQQDDAdldGNkLWNhMCAXDTI2MTIyNDIxNTU1N1oYDzIxMjYxMTMwMjE1
NTU3WjASMRAwDgYDVQQDDAdldGNkLWNhMFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcD
QgAEpANOqaE9/R1qFRVsKIPo9nmsz8J0daD2Qgu7N7BkTAzabmPSKrFUDcjZTEPK
OQ4623AhdVBXX4RPb2Jx+lUBlaMTMBEwDwYDVR0TAQH/BAUwAwEB/zAKBggqhkjO
PQQDAgNHADBEAiAS/9gAnni45lfvXr6j/x7JnVrN7UWeOrx4MwTfiutDlAIgXQGQ
ZYVhbYeUPqxun+9TzgvZQb7Cy6ZCdRLv9rvUV6I=
-----END CERTIFICATE-----`,
  `-----BEGIN CERTIFICATE-----
MIIBNTCB26ADAgECAhQ1j0YEssSKoAZd+JtQKxA5nPscdjAKBggqhkjOPQQDAjAS
MRAwDgYDVQQDDAdldGNkLWNhMCAXDTI2MTIyNDIxNTU1N1oYDzIxMjYxMTMwMjE1
NTU3WjAMMQowCAYDVQQDDAFhMFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAENujp
/X8kpP0LUmxao+2vSrps8X4XIUtXxejYUezRrP7KUcVHj62p/tni9omApc6VYlK7
CS7W+mM7mfv5gF9SxqMTMBEwDwYDVR0RBAgwBocECgAAATAKBggqhkjOPQQDAgNJ
ADBGAiEAyVFpf/B3XNLV1xyAZdr10w97Apdea59nbmjmSPCmPpoCIQD1RN52S0xi
QZMx13vLoemBV9r1xEnMAvLFqm98+8ofSg==
-----END CERTIFICATE-----`,
].map((pem) => new X509Certificate(pem)) as [X509Certificate, X509Certificate, X509Certificate];

test("of two authorities with one name the second is told of, as it is not believed", () => {
  expect(namesakeAmong([FIRST, SECOND], MEMBER)).toBe(SECOND);
  expect(namesakeAmong([FIRST, FIRST], MEMBER)).toBeNull();
});

const DAY_MS = 86_400_000;

/** A clock that calls back when it is told to. */
function handTurnedClock() {
  let scheduled = Promise.withResolvers<() => void>();
  const clock = {
    day: 20_000,
    unixMs: () => clock.day * DAY_MS,
    after: (_delayMs: number, callback: () => void) => {
      scheduled.resolve(callback);
      return () => undefined;
    },
  };
  /** Resolves when what was due is done and has asked for its next turn. */
  const turn = async (): Promise<void> => {
    const callback = await scheduled.promise;
    scheduled = Promise.withResolvers();
    callback();
    await scheduled.promise;
  };
  return { clock, turn };
}

test("changed files that cannot be used are told of again each day, until somebody mends them", async () => {
  const directory = await mkdtemp(join(tmpdir(), "kvd-certificates-"));
  const trustedCaFile = join(directory, "ca.crt");
  await writeFile(trustedCaFile, "");
  const files = { certFile: "", keyFile: "", clientCertAuth: false, trustedCaFile, caFile: "" };
  const lines: string[] = [];
  const { clock, turn } = handTurnedClock();
  const certificates = await Certificates.open("peer", files, [], { logger: recordingLogger(lines), clock });
  certificates.watch(() => undefined);

  await rm(directory, { recursive: true }); // or readable by root alone
  for (const day of [1, 1, 1, 1, 2, 2, 2]) {
    clock.day = 20_000 + day;
    await turn(); // one look after the other
  }
  certificates.close();

  expect(lines).toEqual([
    expect.stringMatching(/^W peerTLS: there is no certificate in /),
    ...Array.from({ length: 2 }, () => expect.stringMatching(/^W peerTLS: .*cannot be used/)),
  ]);
});
