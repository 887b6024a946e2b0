// Resolves peer host names before the start-up probes, which would mistake a slow lookup for a peer that is
// down. DNS can come up later than the members after a power loss, and each lookup takes 5 s if the first of
// two name servers is down.

import { isIP } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import type { Logger } from "@kv/http";
import { systemHosts } from "@kv/rafthttp/internal";

/** The containers of a new cluster may get their names only as they start, one after another. */
const DNS_TIMEOUT_MS = 30_000;
const POLL_INTERVAL_MS = 500;

/** Fills the DNS cache for `urls`, however long that takes. Returns whether any name resolved. */
export async function lookUpNames(urls: readonly string[]): Promise<boolean> {
  const lookups = hostNames(urls).map(
    (name) => new Promise((resolve) => systemHosts.lookup(name, {}, (error) => resolve(error === null))),
  );
  return (await Promise.all(lookups)).includes(true);
}

/** Repeats the lookups until a name resolves or the timeout passes. Does not wait if a URL needs no DNS. */
export async function waitForNames(
  urls: readonly string[],
  logger: Logger,
  timeoutMs: number = DNS_TIMEOUT_MS,
): Promise<void> {
  const names = hostNames(urls);
  const deadlineMs = performance.now() + timeoutMs;
  for (let attempt = 0; names.length > 0 && !(await lookUpNames(urls)); attempt++) {
    if (names.length < urls.length || performance.now() >= deadlineMs) return;
    const fields = { code: "waiting-for-dns", names: names.join(","), timeoutMs };
    if (attempt === 0) logger.warn("no peer host name resolves yet: waiting for DNS", fields);
    await delay(POLL_INTERVAL_MS);
  }
}

function hostNames(urls: readonly string[]): readonly string[] {
  const hosts = urls.filter((url) => URL.canParse(url)).map((url) => new URL(url).hostname);
  return hosts.filter((host) => host !== "localhost" && isIP(host.replace(/^\[|\]$/g, "")) === 0);
}
