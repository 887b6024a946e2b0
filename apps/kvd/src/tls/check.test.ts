import { X509Certificate } from "node:crypto";
import { expect, test } from "vitest";
import { checkCaNames, checkListener, checkValidity } from "./check.ts";

const NO_FILES = { certFile: "", keyFile: "", clientCertAuth: false, trustedCaFile: "", caFile: "" };
const MTLS = { ...NO_FILES, certFile: "a.crt", keyFile: "a.key", clientCertAuth: true };

const findingsOf = (...args: Parameters<typeof checkListener>) =>
  [...checkListener(...args)].map(([, fields]) => fields);

test.each(["client", "peer"] as const)(
  "reports that an http %s listener cannot require certificates",
  (kind) => {
    const url = "http://10.0.0.1:2379";

    expect(findingsOf(kind, { ...NO_FILES, clientCertAuth: true }, url)).toEqual([
      { code: "tls-auth-bypassed", url },
    ]);
    expect(findingsOf(kind, NO_FILES, url)).toEqual([]);
  },
);

test.each([
  ["https://10.0.0.1:2379", false],
  ["http://127.0.0.1:2379", false],
  ["http://0.0.0.0:2381", true],
  ["http://10.0.0.1:4001", true],
])("reports an mTLS bypass only for external http listeners: %s", (url, isReported) => {
  expect(findingsOf("client", MTLS, url).some(({ code }) => code === "tls-auth-bypassed")).toBe(isReported);
});

const validFrom = "Jan  1 00:00:00 2026 GMT";
const validTo = "Dec 31 00:00:00 2026 GMT";
const subject = "CN=a";

test.each([
  ["2025-12-31", { code: "tls-cert-not-yet-valid", subject, validFrom }],
  ["2026-06-01", undefined],
  ["2026-12-01", undefined],
  ["2026-12-02", { code: "tls-cert-expiring", subject, days: 29, validTo }],
  ["2026-12-30T12:00", { code: "tls-cert-expiring", subject, days: 0, validTo }],
  ["2027-01-01", { code: "tls-cert-expired", subject, validTo }],
])("checks the validity period on %s", (day, fields) => {
  expect(checkValidity({ subject, validFrom, validTo }, Date.parse(`${day}Z`), {})?.[1]).toEqual(fields);
});

/**
 * Two CAs from `openssl req -x509 -subj /CN=etcd-ca`, and a leaf of the first without key identifiers, as
 * OpenSSL 1.1 issues them.
 */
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

test("reports two CAs with the same subject only if their keys differ", () => {
  const fields = { code: "tls-ca-subject-duplicate", subject: "CN=etcd-ca" };

  expect(checkCaNames([FIRST, SECOND], MEMBER)?.[1]).toEqual(fields);
  expect(checkCaNames([FIRST, FIRST], MEMBER)).toBeNull();
});
