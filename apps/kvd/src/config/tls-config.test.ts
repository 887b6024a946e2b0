import { expect, test } from "vitest";
import { recordingLogger } from "../../test/support/recording-logger.ts";
import { requiresClientCert } from "../tls/load.ts";
import { validate } from "../validate.ts";
import { configFrom, type KvdConfig } from "./config.ts";
import { FlagSet } from "./flag-set.ts";

function config(...args: string[]): KvdConfig {
  const flags = new FlagSet();
  flags.parse(args.filter((arg) => arg !== ""));
  return configFrom(flags);
}

const LISTENERS = ["listen-client-urls", "advertise-client-urls", "listen-peer-urls"].map(
  (name) => `--${name}=https://127.0.0.1:1`,
);

/** Returns what the port of `prefix` does. In `line`, `%` stands for the prefix. */
function outcomeOf(prefix: string, line: string, listeners = LISTENERS): "error" | "mTLS" | "open" {
  const { certAuthErrors, clientTls, peerTls } = config(
    ...listeners,
    ...line.replaceAll("%", prefix).split(" "),
  );
  const [error, files] = prefix === "" ? [certAuthErrors.client, clientTls] : [certAuthErrors.peer, peerTls];
  if (error !== null) return "error";
  return requiresClientCert(files) ? "mTLS" : "open";
}

const CA = "--%trusted-ca-file=ca";
const [UNSET, ON, OFF] = ["", "--%client-cert-auth", "--%client-cert-auth=false"];

test.each(["", "peer-"])(
  "the port of %j does not pretend to require certificates on its default listeners",
  (prefix) => {
    const lines = [`${CA} ${ON}`, "--%ca-file=ca", `${CA} --replace-etcd3`, `${CA} ${OFF}`];
    expect(lines.map((line) => outcomeOf(prefix, line, []))).toEqual(["error", "error", "error", "open"]);
  },
);

/** Returns the flags for the default, http and https listeners of a port. */
function choicesOf(port: string): string[] {
  const names = port === "" ? ["listen-client-urls", "advertise-client-urls"] : ["listen-peer-urls"];
  const given = (scheme: string) => names.map((name) => `--${name}=${scheme}://127.0.0.1:1`).join(" ");
  return ["", given("http"), given("https")];
}

test.each(["", "peer-"])("the outcome for the port of %j depends only on its own listeners", (prefix) => {
  for (const other of choicesOf(prefix === "" ? "peer-" : "")) {
    const outcomes = choicesOf(prefix).map((own) => outcomeOf(prefix, `${CA} ${ON} ${own} ${other}`, []));
    expect(outcomes, other).toEqual(["error", "mTLS", "mTLS"]);
  }
});

test.each([
  ["", ["open", "error", "open"]],
  [CA, ["error", "mTLS", "open"]],
  [`${CA} --config-file=a`, ["error", "mTLS", "open"]],
  [`${CA} --take-over-v3-data`, ["error", "mTLS", "open"]],
  [`${CA} --etcd3-peers`, ["error", "mTLS", "open"]],
  ["--%ca-file=ca", ["mTLS", "mTLS", "mTLS"]],
  [`${CA} --%ca-file=ca`, ["mTLS", "mTLS", "mTLS"]],
  ["--replace-etcd3", ["open", "error", "open"]],
  [`${CA} --replace-etcd3`, ["mTLS", "mTLS", "mTLS"]],
  [`${CA} --config-file=a --take-over-v3-data`, ["mTLS", "mTLS", "mTLS"]],
  [`${CA} --config-file=a --etcd3-peers`, ["mTLS", "mTLS", "mTLS"]],
  ["--replace-etcd3 --%auto-tls", ["open", "error", "open"]],
  [`${CA} --replace-etcd3 --%auto-tls`, ["error", "error", "open"]],
  ["--%ca-file=ca --replace-etcd3 --%auto-tls", ["error", "error", "open"]],
  [`${CA} --replace-etcd3 --%auto-tls --%cert-file=a`, ["mTLS", "mTLS", "mTLS"]],
])("with %j, client-cert-auth unset, true and false give %j on both ports", (line, expected) => {
  for (const prefix of ["", "peer-"])
    expect([UNSET, ON, OFF].map((flag) => outcomeOf(prefix, `${line} ${flag}`))).toEqual(expected);
});

test.each([
  ["", "--trusted-ca-file", "tls-cert-auth-unclear"],
  ["", "--peer-trusted-ca-file", "tls-cert-auth-unclear"],
  ["--proxy=on", "--trusted-ca-file", "tls-cert-auth-unclear"],
  ["--gateway=http://127.0.0.1:1", "--trusted-ca-file", "tls-cert-auth-unclear"],
  // A proxy has no peer port, so it continues, and reads the CA that verifies the members.
  ["--proxy=on", "--peer-trusted-ca-file", "tls-file-unreadable"],
])("the validation of %j with only %s fails with %s", async (mode, flag, code) => {
  const settings = config(mode, `${flag}=missing.crt`, "--data-dir=missing.etcd");

  await expect(validate(settings, recordingLogger([]))).rejects.toMatchObject({ fields: { code } });
});
