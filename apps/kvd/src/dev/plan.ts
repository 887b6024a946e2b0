// Chooses the addresses and flags of the members that --dev starts.

import { createServer } from "node:net";
import { configFrom } from "../config/config.ts";
import { FlagSet } from "../config/flag-set.ts";
import { FLAGS } from "../config/flags.ts";
import type { FlagName } from "../config/flags.ts";
import { addressOf, isWildcardAddress } from "../config/listen-url.ts";
import { KvdError } from "../errors.ts";
import { isSystemError } from "../log/system-error.ts";
import { isSecure } from "../tls/load.ts";

/** A member of a development cluster. */
export interface DevMemberPlan {
  readonly name: string;
  readonly clientUrl: string;
  /** All flags except --data-dir. */
  readonly args: readonly string[];
}

/** The port that clients use by default. */
export const DEFAULT_PORT = 2379;
/** Skips the ports that etcd and kvd conventionally use for peers and metrics. */
const PORT_STEP = 10;
/** After this many default ports, the system chooses. */
const PORT_CANDIDATES = 50;
const LOOPBACK = "127.0.0.1";

/** --dev sets these flags itself, or they would make it use real data or a real cluster. */
const CONFLICTING_SECTIONS = new Set(["clustering", "proxy", "gateway", "security", "unsafe", "deprecated"]);
const CONFLICTING_FLAGS = new Set([
  "name",
  "data-dir",
  "wal-dir",
  "listen-peer-urls",
  "listen-metrics-urls",
  "config-file",
  "check-config",
]);
const TUNING_FLAGS = new Set(["feature-level", "strict-reconfig-check"]);

/**
 * Plans the members. Flags that only tune a member are passed on to each one.
 *
 * @throws {KvdError} `E_VERIFY`
 */
export async function planDevCluster(flags: FlagSet): Promise<readonly DevMemberPlan[]> {
  const conflicting = [...flags.texts.keys()].find(conflictsWithDev);
  if (conflicting !== undefined) {
    throw new KvdError("E_VERIFY", `-${conflicting} cannot be used with -dev`, {
      hint: "-dev starts a temporary cluster on this machine. To keep data or to configure a cluster, omit -dev.",
    });
  }
  // A member's stdout goes to a temporary file.
  if (flags.get("audit-log") === "-") throw new KvdError("E_VERIFY", "with -dev, -audit-log needs a file");
  const size = flags.get("dev");
  const listenUrls = flags.isSet("listen-client-urls") ? givenUrls(flags) : await defaultUrls(size);
  const peerUrls = (await ephemeralPorts(size)).map((port) => `http://${LOOPBACK}:${port}`);
  const initialCluster = peerUrls.map((url, i) => `${nameOf(i)}=${url}`).join(",");
  const given = [...flags.texts]
    .filter(([name]) => name !== "dev")
    .map(([name, text]) => `--${name}=${text}`);
  return listenUrls.map((listenUrl, i) => {
    const clientUrl = isWildcardAddress(listenUrl)
      ? `http://localhost:${addressOf(listenUrl).port}`
      : listenUrl;
    const args = [
      ...given,
      `--name=${nameOf(i)}`,
      `--listen-client-urls=${listenUrl}`,
      `--advertise-client-urls=${clientUrl}`,
      `--listen-peer-urls=${peerUrls[i]}`,
      `--initial-advertise-peer-urls=${peerUrls[i]}`,
      `--initial-cluster=${initialCluster}`,
    ];
    // Report conflicting flags once, instead of from every member.
    const parsed = new FlagSet();
    parsed.parse(args);
    configFrom(parsed);
    return { name: nameOf(i), clientUrl, args };
  });
}

function conflictsWithDev(name: FlagName): boolean {
  return (
    CONFLICTING_FLAGS.has(name) || (CONFLICTING_SECTIONS.has(FLAGS[name].section) && !TUNING_FLAGS.has(name))
  );
}

/** Returns a, b, c and so on. */
function nameOf(index: number): string {
  return String.fromCodePoint(0x61 + index);
}

function givenUrls(flags: FlagSet): readonly string[] {
  const urls = [...new Set(flags.get("listen-client-urls"))];
  const size = flags.get("dev");
  if (urls.length === size && !urls.some((url) => isSecure(url) || addressOf(url).port === 0)) return urls;
  throw new KvdError(
    "E_VERIFY",
    `with -dev=${size}, -listen-client-urls needs one http URL and port per member`,
  );
}

/** Returns URLs with the first free ports of 2379, 2389, 2399 and so on. */
async function defaultUrls(count: number): Promise<readonly string[]> {
  const ports: number[] = [];
  for (let i = 0; i < PORT_CANDIDATES && ports.length < count; i++) {
    const port = DEFAULT_PORT + i * PORT_STEP;
    // Clients may resolve localhost to either address.
    if (!(await isInUse(LOOPBACK, port)) && !(await isInUse("::1", port))) ports.push(port);
  }
  ports.push(...(await ephemeralPorts(count - ports.length)));
  return ports.map((port) => `http://localhost:${port}`);
}

async function isInUse(host: string, port: number): Promise<boolean> {
  try {
    await (await bind(host, port)).release();
    return false;
  } catch (error) {
    if (!isSystemError(error)) throw error;
    // The machine may have no IPv6. The member reports any other error when it listens.
    return error.code === "EADDRINUSE";
  }
}

/** Holds all ports until the last is bound, so that they differ. */
async function ephemeralPorts(count: number): Promise<readonly number[]> {
  const bound = await Promise.all(Array.from({ length: count }, () => bind(LOOPBACK, 0)));
  await Promise.all(bound.map(({ release }) => release()));
  return bound.map(({ port }) => port);
}

function bind(host: string, port: number): Promise<{ port: number; release: () => Promise<unknown> }> {
  return new Promise((resolve, reject) => {
    const server = createServer((socket) => socket.destroy()).once("error", reject);
    server.listen(port, host, () => {
      const address = server.address();
      resolve({
        port: address === null || typeof address === "string" ? port : address.port,
        release: () => new Promise((closed) => server.close(closed)),
      });
    });
  });
}
