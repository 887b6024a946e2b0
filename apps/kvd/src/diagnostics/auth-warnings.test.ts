import { expect, test } from "vitest";
import { openDoors } from "./lent-rights.ts";

const NO_FILES = { certFile: "", keyFile: "", clientCertAuth: false, trustedCaFile: "", caFile: "" };
const CERTIFICATE = { ...NO_FILES, certFile: "gateway.crt", keyFile: "gateway.key" };

test.each([
  ["no password and no certificate for etcd", "", NO_FILES, false, []],
  ["a password", "gw", NO_FILES, false, ["http://0.0.0.0:2379", "https://10.0.0.1:2379"]],
  ["a certificate", "", CERTIFICATE, false, ["http://0.0.0.0:2379", "https://10.0.0.1:2379"]],
  ["clients with certificates of their own", "gw", NO_FILES, true, ["http://0.0.0.0:2379"]],
])("where clients use the rights of a gateway that has %s", (_, user, tls, clientCertAuth, open) => {
  const listenClientUrls = ["http://127.0.0.1:2379", "http://0.0.0.0:2379", "https://10.0.0.1:2379"];

  const doors = openDoors({ user, tls }, { listenClientUrls, clientTls: { ...NO_FILES, clientCertAuth } });

  expect(doors).toStrictEqual(open);
});
