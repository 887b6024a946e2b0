import { expect, test } from "vitest";
import { recordingLogger } from "../../test/support/recording-logger.ts";
import { setFlagsFromEnvironment } from "./environment.ts";
import { FlagSet } from "./flag-set.ts";

const HTTPS = ["--listen-client-urls=https://a:1", "--listen-peer-urls=https://a:2"];

function read(variable: string, value: string, args: readonly string[] = HTTPS): readonly string[] {
  const lines: string[] = [];
  const flags = new FlagSet();
  flags.parse(args);
  setFlagsFromEnvironment(flags, { [variable]: value }, recordingLogger(lines));
  flags.checkUnsupported();
  return lines;
}

test.each([
  ["ETCD_EXPERIMENTAL_ENABLE_V2V3", "/v2"],
  ["ETCD_DISCOVERY_SRV_NAME", "blue"],
  ["ETCD_DISCOVERY_TOKEN", "token"],
  ["ETCD_DISCOVERY_ENDPOINTS", "http://a:1"],
  ["ETCD_AUTO_TLS", "1"],
  ["ETCD_PEER_AUTO_TLS", "true"],
  ["ETCD_CIPHER_SUITES", "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384"],
  ["ETCD_TLS_MIN_VERSION", "TLS1.3"],
  ["ETCD_CLIENT_CRL_FILE", "revoked.pem"],
  ["ETCD_PEER_CRL_FILE", "revoked.pem"],
  ["ETCD_CLIENT_CERT_ALLOWED_HOSTNAME", "a"],
  ["ETCD_PEER_CERT_ALLOWED_HOSTNAME", "a"],
  ["ETCD_PEER_CERT_ALLOWED_CN", "a"],
])("%s=%s prevents the start, because ignoring it changes data or weakens security", (variable, value) => {
  expect(() => read(variable, value)).toThrow(
    expect.objectContaining({ code: "E_UNSUPPORTED", message: expect.stringContaining(variable) }),
  );
});

test.each([
  ["ETCD_AUTO_TLS", "False"],
  ["ETCD_TLS_MIN_VERSION", "TLS1.2"],
  ["ETCD_QUOTA_BACKEND_BYTES", "1"],
])("%s=%s is ignored with a warning", (variable, value) => {
  expect(read(variable, value)).toStrictEqual([expect.stringContaining(variable)]);
});

test.each([
  ["ETCD_CIPHER_SUITES", []],
  ["ETCD_AUTO_TLS", []],
  ["ETCD_AUTO_TLS", [...HTTPS, "--cert-file=a"]],
  ["ETCD_PEER_AUTO_TLS", [...HTTPS, "--peer-cert-file=a"]],
])("%s has no effect with %j, and causes only a warning", (variable, args) => {
  expect(read(variable, "true", args)).toStrictEqual([expect.stringContaining(variable)]);
});

test("the peer certificate does not replace a generated client certificate", () => {
  expect(() => read("ETCD_AUTO_TLS", "true", [...HTTPS, "--peer-cert-file=a"])).toThrow("not supported");
});

test("an empty variable counts as unset", () => {
  expect(read("ETCD_CLIENT_CRL_FILE", "")).toStrictEqual([]);
});
