// `dns` serves the registrations below a directory from a cache, so it keeps responding while kv is down.

import { once } from "node:events";
import { isIP } from "node:net";
import { networkInterfaces } from "node:os";
import type { ViewStatus } from "@kv/client";
import { messageOf } from "@kv/shared/error-message";
import type { FlagValues } from "../flags/flags.ts";
import type { Call } from "../cli/command.ts";
import { followDirectory } from "../tree/follow-directory.ts";
import { directoryArgument } from "../tree/read-directories.ts";
import { argumentError } from "../errors/kvctl-error.ts";
import { trapTermination } from "../process/signals.ts";
import { listen } from "./listener.ts";
import { Zone, instanceOf, isDnsName } from "./zone.ts";

const TTL_MAX_SECONDS = 86_400;
/** Lets a negative answer, which has the domain twice, fit in 512 bytes after the longest question. */
const DOMAIN_MAX_LENGTH = 96;

export async function runDns(call: Call): Promise<void> {
  const { words, flags, printer } = call;
  if (words.length > 1) throw argumentError("expected one directory");
  const directory = directoryArgument(words[0]);
  const root = directory.slice(0, -1);
  const { address, ip, port, domain, ttl } = settingsOf(flags);
  await call.credentials();
  printer.neverBlock();

  const warn = (key: string, problem: string): void =>
    printer.warn(`${JSON.stringify(root + key)} ${problem}`);
  const zone = new Zone({ domain, ttl, addresses: addressesOf(ip), warn });
  const onError = ({ message }: Error): void => printer.warn(`${address}: ${message}`);
  using _ = await listen(zone, { ip, port, onError }).catch((error: unknown) => {
    throw argumentError(`cannot listen on ${address}: ${messageOf(error)}`);
  });
  const onStatus = ({ type }: ViewStatus): void => zone.setConnected(type === "connected");
  using termination = trapTermination();
  const options = {
    hidden: false,
    preserveBytes: false,
    allowStaleStart: true,
    onStatus,
    signal: termination.signal,
  };
  await followDirectory(call, directory, options, async (cache, stop) => {
    for (const [key, { value }] of cache.files) zone.update(key.slice(root.length), value);
    cache.onChange(({ key, file }) => zone.update(key.slice(root.length), file?.value ?? null));
    zone.isLoaded = true;
    printer.note(`serving ${directory} as ${domain} on ${address}`);
    if (!stop.aborted) await once(stop, "abort");
  });
}

/** Returns the addresses at which resolvers reach a socket that is bound to `ip`. */
function addressesOf(ip: string): readonly string[] {
  if (ip !== "0.0.0.0" && ip !== "::") return [ip];
  try {
    const addresses = Object.values(networkInterfaces())
      .flatMap((entries) => entries ?? [])
      .filter(({ internal, scopeid, family }) => !internal && !scopeid && (ip === "::" || family === "IPv4"))
      .map(({ address }) => address);
    if (addresses.length > 0) return [...new Set(addresses)];
  } catch {
    // A sandbox may deny access to the list. The loopback address is always valid.
  }
  return [ip === "::" ? "::1" : "127.0.0.1"];
}

function settingsOf(flags: FlagValues): {
  address: string;
  ip: string;
  port: number;
  domain: string;
  ttl: number;
} {
  const address = flags.text("listen") ?? "127.0.0.1:8600";
  const parsed = instanceOf(address);
  if (parsed === null || isIP(parsed.host) === 0)
    throw argumentError(`--listen needs IP:PORT, such as 127.0.0.1:8600 or [::1]:8600, got '${address}'`);
  const domain = (flags.text("domain") ?? "kv.internal").replace(/\.$/, "").toLowerCase();
  if (!isDnsName(domain) || domain.length > DOMAIN_MAX_LENGTH)
    throw argumentError(
      `--domain needs a DNS name of at most ${DOMAIN_MAX_LENGTH} characters, got '${domain}'`,
    );
  const ttl = flags.seconds("ttl") ?? 5;
  if (ttl < 0 || ttl > TTL_MAX_SECONDS) throw argumentError(`--ttl must be 0 to ${TTL_MAX_SECONDS} seconds`);
  return { address, ip: parsed.host, port: parsed.port, domain, ttl };
}
