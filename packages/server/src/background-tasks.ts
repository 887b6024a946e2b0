// What a member does on its own accord while it runs: publish itself, and as leader propose the
// clock and agree on the cluster's version; sweep timeouts and purge old files.

import type { NodeId } from "@kv/raft";
import { fetchVersion, type AskOptions } from "@kv/rafthttp";
import { every, type Clock } from "./clock.ts";
import {
  PURGE_INTERVAL_MS,
  releaseOf,
  requestTimeoutMs,
  SYNC_INTERVAL_MS,
  VERSION_CHECK_INTERVAL_MS,
} from "./config.ts";
import type { ServerConfig } from "./config.ts";
import type { Logger } from "./logger.ts";
import { attributesJson } from "./cluster/member.ts";
import { publishedUrls } from "./cluster/placeholders.ts";
import { publish } from "./cluster/publish.ts";
import type { Replica } from "./replica/replica.ts";
import { encodeRequest } from "./requests/request-codec.ts";
import { newRequest } from "./requests/request.ts";
import type { Member } from "./server-api.ts";
import { VersionMonitor } from "./cluster/version-monitor.ts";

const SWEEP_INTERVAL_MS = 100;
const PUBLISH_RETRY_MS = 500;
/** So seldom because two processes with one id would do nothing else. */
const REPUBLISH_INTERVAL_MS = 30_000;

export interface DutiesDeps {
  readonly config: ServerConfig;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly replica: Replica;
  /** The first proposal of this start has been applied. */
  readonly onPublished: () => void;
}

/** Timers and background work of one member, from construction until `stop`. */
export class Duties {
  readonly #deps: DutiesDeps;
  readonly #monitor: VersionMonitor;
  readonly #cancels: readonly (() => void)[];
  #isStopped = false;
  #isPurging = false;
  #isPublishing = true;
  /** Members of which it was told that they do not answer: they are asked every few seconds, for days if need be. */
  readonly #silent = new Set<NodeId>();

  constructor(deps: DutiesDeps) {
    const { clock, logger, config, replica } = deps;
    this.#deps = deps;
    this.#monitor = new VersionMonitor({
      id: replica.id,
      release: releaseOf(config),
      cluster: replica.cluster,
      proposals: replica.proposals,
      logger,
      isLeader: () => replica.leadership.isOwn,
      fetchServerVersion: (member) => this.#serverVersionOf(member),
    });
    this.#cancels = [
      every(clock, SWEEP_INTERVAL_MS, () => replica.proposals.sweep()),
      every(clock, SWEEP_INTERVAL_MS, () => replica.heap.look()),
      every(clock, SYNC_INTERVAL_MS, () => this.#sync()),
      every(clock, SYNC_INTERVAL_MS, () => void replica.disk.leadOnlyWithDisk()),
      every(clock, SYNC_INTERVAL_MS, () => replica.profile.changed()),
      every(clock, VERSION_CHECK_INTERVAL_MS, () => void this.#monitor.check()),
      every(clock, PURGE_INTERVAL_MS, () => void this.#purge()),
      every(clock, REPUBLISH_INTERVAL_MS, () => this.#correctAttributes()),
    ];
    void this.#purge();
    void this.#publish(() => replica.cluster.member(replica.id), deps.onPublished);
  }

  /** A new leader looks at the versions at once. */
  becameLeader(): void {
    void this.#monitor.check();
  }

  stop(): void {
    this.#isStopped = true;
    for (const cancel of this.#cancels) cancel();
  }

  async #publish(known: () => Member | null, onPublished: () => void): Promise<void> {
    const { config, clock, logger, replica } = this.#deps;
    this.#isPublishing = true;
    await publish({
      id: replica.id,
      clusterId: replica.cluster.id,
      name: config.name,
      clientUrls: publishedUrls(config.advertiseClientUrls),
      proposals: replica.proposals,
      logger,
      isStopped: () => this.#isStopped,
      whenLeaderKnown: () => replica.leadership.whenKnown(),
      whenRestored: () => replica.whenRestored(),
      onPublished,
      known,
      pause: () => new Promise((resolve) => clock.after(PUBLISH_RETRY_MS, resolve)),
    });
    this.#isPublishing = false;
  }

  /**
   * A process that was started with a copy of this member's data has told the cluster its own name and URLs, and these stay when
   * it has ended: checks of health would ask the wrong member, and find this one well when it is down.
   */
  #correctAttributes(): void {
    const { config, replica } = this.#deps;
    const member = replica.cluster.member(replica.id);
    if (this.#isPublishing || member === null) return;
    const known = attributesJson(member.name, member.clientUrls);
    if (known === attributesJson(config.name, publishedUrls(config.advertiseClientUrls))) return;
    void this.#publish(
      () => null, // the name that it has now is nobody's former one
      () => undefined,
    );
  }

  /** Expiry is driven by the leader's clock alone, so that all members expire the same keys at the same index. */
  #sync(): void {
    const { replica, clock } = this.#deps;
    if (!replica.leadership.isOwn) return;
    const request = newRequest("SYNC", "");
    request.time = clock.unixNanos();
    // Nobody waits for it: a lost one is made up for by the next.
    replica.node.submit(encodeRequest(request));
  }

  async #purge(): Promise<void> {
    if (this.#isPurging) return;
    this.#isPurging = true;
    try {
      await this.#deps.replica.purge(this.#deps.config);
      if (!this.#isStopped) await this.#deps.replica.lookAfterLog();
    } catch (error) {
      // Old files harm nobody; the next round tries again. Whoever writes notices a disk that fails.
      const reason = error instanceof Error ? error.message : String(error);
      if (!this.#isStopped) this.#deps.logger.warn("old files of the log cannot be removed", { reason });
    } finally {
      this.#isPurging = false;
    }
  }

  async #serverVersionOf(member: Member): Promise<string | null> {
    const { logger, config } = this.#deps;
    const ask: AskOptions = { timeoutMs: requestTimeoutMs(config), tls: config.peerTls ?? null };
    for (const url of member.peerUrls) {
      try {
        const { server } = await fetchVersion(url, ask);
        this.#silent.delete(member.id);
        return server;
      } catch (error) {
        logger.debug("cannot get the version of a member", {
          member: member.id,
          url,
          reason: error instanceof Error ? error.message : String(error),
        });
      }
    }
    if (!this.#silent.has(member.id))
      logger.warn("cannot get the version of a member", { member: member.id, name: member.name });
    this.#silent.add(member.id);
    return null;
  }
}
