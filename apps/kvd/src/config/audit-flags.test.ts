import { expect, test } from "vitest";
import { configFrom } from "./config.ts";
import { FlagSet } from "./flag-set.ts";

const HTTPS = "--listen-client-urls=https://127.0.0.1:1 --advertise-client-urls=https://127.0.0.1:1";

test.each([
  ["--audit-log-prefixes=/a", "requires --audit-log"],
  ["--audit-log=- --audit-log-prefixes=/a,b", "expected key prefixes"],
  ["--audit-log=- --audit-log-prefixes=/a/*", "expected key prefixes"],
  [`--client-cert-user --client-cert-auth ${HTTPS}`, "--client-cert-user requires"],
  [`--client-cert-user --trusted-ca-file=ca ${HTTPS}`, "--client-cert-user requires"],
  ["--client-cert-user --client-cert-auth --trusted-ca-file=ca", "--client-cert-user requires"],
])("rejects %s", (args, message) => {
  const flags = new FlagSet();
  expect(() => {
    flags.parse(args.split(" "));
    configFrom(flags);
  }).toThrow(message);
});
