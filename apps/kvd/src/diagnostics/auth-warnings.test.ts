import { expect, test } from "vitest";
import { coded, recordingLogger } from "../../test/support/recording-logger.ts";
import { logRestoredAuthState, unauthenticatedUrls } from "./auth-warnings.ts";

test.each([
  ["no auth setting", null, "code=restored-auth-disabled"],
  ["auth disabled", "false", "code=restored-auth-disabled"],
  ["auth enabled", "true", "code=restored-auth-enabled"],
])("a forced start reports the auth state of data with %s", async (_what, value, expected) => {
  const lines: string[] = [];
  const readiness = { isReady: true, wait: () => Promise.resolve(null) };

  await logRestoredAuthState({ readiness, peek: () => value }, recordingLogger(lines));

  expect(coded(lines)).toEqual([expected]);
});

const NO_FILES = { certFile: "", keyFile: "", clientCertAuth: false, trustedCaFile: "", caFile: "" };
const CERTIFICATE = { ...NO_FILES, certFile: "gateway.crt", keyFile: "gateway.key" };

test.each([
  ["no password and no certificate for etcd", "", NO_FILES, false, []],
  ["a password", "gw", NO_FILES, false, ["http://0.0.0.0:2379", "https://10.0.0.1:2379"]],
  ["a certificate", "", CERTIFICATE, false, ["http://0.0.0.0:2379", "https://10.0.0.1:2379"]],
  ["clients with certificates of their own", "gw", NO_FILES, true, ["http://0.0.0.0:2379"]],
])("finds the unauthenticated URLs of a gateway with %s", (_, user, tls, clientCertAuth, open) => {
  const listenClientUrls = ["http://127.0.0.1:2379", "http://0.0.0.0:2379", "https://10.0.0.1:2379"];

  const openUrls = unauthenticatedUrls(
    { user, tls },
    { listenClientUrls, clientTls: { ...NO_FILES, clientCertAuth } },
  );

  expect(openUrls).toStrictEqual(open);
});
