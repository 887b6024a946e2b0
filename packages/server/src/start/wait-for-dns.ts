// The names of other members, before a start asks whether those run. Whoever is not found within the second that a question
// has would be taken for a member that does not. But the DNS may come up later than the members, as after a loss of power; and
// where the first of two name servers is silent each answer takes 5 s.

import { isIP } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { systemHosts } from "@kv/rafthttp";
import type { Logger } from "../logger.ts";

/** Containers of a new cluster may get their names only when they start, one behind the other. */
const PATIENCE_MS = 30_000;
const LOOK_AGAIN_MS = 500;

/** Looks up the names in `urls`, however long that takes: questions that follow find the answers. */
export async function lookUpNames(urls: readonly string[]): Promise<void> {
  await Promise.all(namesIn(urls).map(resolves));
}

/** The same, and waits until one of them has an address, but not for ever, and not where a URL needs none. */
export async function waitForNames(
  urls: readonly string[],
  logger: Logger,
  {
    hasAddress = resolves,
    patienceMs = PATIENCE_MS,
  }: { readonly hasAddress?: (name: string) => Promise<boolean>; readonly patienceMs?: number } = {},
): Promise<void> {
  const names = namesIn(urls);
  if (names.length === 0) return;
  const startMs = performance.now();
  let isTold = false;
  while (!(await Promise.all(names.map(hasAddress))).includes(true)) {
    if (names.length < urls.length || performance.now() - startMs >= patienceMs) return;
    if (!isTold)
      logger.warn("no other member's name has an address yet: waiting up to 30 s for the DNS", {
        names: names.join(" "),
      });
    isTold = true;
    await delay(LOOK_AGAIN_MS);
  }
}

function namesIn(urls: readonly string[]): readonly string[] {
  const hosts = urls.filter((url) => URL.canParse(url)).map((url) => new URL(url).hostname);
  return hosts.filter((host) => host !== "localhost" && isIP(host.replace(/^\[|\]$/g, "")) === 0);
}

function resolves(name: string): Promise<boolean> {
  return new Promise((resolve) => {
    systemHosts.lookup(name, {}, (error) => resolve(error === null));
  });
}
