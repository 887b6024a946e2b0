import { expect, test } from "vitest";
import { recordingLogger } from "../log/recording-logger.test.support.ts";
import { setFlagsFromEnvironment } from "./environment.ts";
import { FlagSet } from "./flag-set.ts";

function read(variable: string, value: string): readonly string[] {
  const lines: string[] = [];
  setFlagsFromEnvironment(new FlagSet(), { [variable]: value }, recordingLogger(lines));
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
  ["ETCD_LISTEN_METRICS_URLS", "http://127.0.0.1:2381"],
  ["ETCD_QUOTA_BACKEND_BYTES", "1"],
])("%s=%s is ignored with a warning", (variable, value) => {
  expect(read(variable, value)).toStrictEqual([expect.stringContaining(variable)]);
});

test("an empty variable counts as unset", () => {
  expect(read("ETCD_CLIENT_CRL_FILE", "")).toStrictEqual([]);
});
