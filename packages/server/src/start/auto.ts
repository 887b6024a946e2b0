// --initial-cluster-state auto on a member without data: polls the peers until it can bootstrap or join.
//
// The member's ID derives from a random nonce in its data directory. A crash keeps the ID, so every step can be
// repeated. A lost disk changes it, so an empty member never runs under an ID that has voted before.

import type { NodeId } from "@kv/raft";
import type { HttpRequest, HttpResponse } from "@kv/rafthttp";
import { fetchPeerRoute } from "@kv/rafthttp/internal";
import { decideAuto } from "../guards/decide-auto.ts";
import { memberId } from "../cluster/member.ts";
import { formatInitialCluster, isPeerUrl, otherInitialUrls, parsePeerUrls } from "../cluster/urls.ts";
import { dialOptions, requestTimeoutMs, NO_PEER_URLS } from "../config/config.ts";
import { MAX_FEATURE_LEVEL } from "../config/feature-level.ts";
import { reasonOf, StartError } from "../errors/fatal-errors.ts";
import { messageResponse, methodNotAllowed } from "../http/encoding/responses.ts";
import type { StartContext } from "./context.ts";
import type { StartPlan } from "../replication/bootstrapped.ts";
import { bootstrapPlan, readInitialCluster, validateInitialCluster } from "./new-cluster.ts";
import {
  ANNOUNCE_PATH,
  JOIN_PATH,
  parseJoinResponse,
  type JoinResponse,
  type EmptyReport,
} from "../cluster/peer-reports.ts";
import { probeUrls, slowLinkOptions, type PeerProbe } from "../cluster/probe-peers.ts";
import { pause, waitingHandler } from "./waiting.ts";
import { waitLogger } from "../runtime/wait-logger.ts";
import { hashToken, LISTEN_MS } from "../cluster/announce.ts";
import { marker, newNonce, type Markers } from "../datadir/markers.ts";

/** Caps the URLs that peers can make this member poll. It is ample for a large cluster. */
const CONTACTS_MAX = 64;

type JoinState = Markers["join-state"];

/** Waits, without a time limit, until this member has a place in a cluster. @throws {StartError} */
export async function planAuto(context: StartContext): Promise<StartPlan> {
  // The list is outdated if the member has moved. That prevents a bootstrap, but not a join.
  const mismatch = await validateInitialCluster(context.config).then(
    () => null,
    (error: unknown) => {
      if (error instanceof StartError && error.fields?.["code"] === "initial-cluster-url-mismatch")
        return error;
      throw error;
    },
  );
  const stored = await marker(context, "join-state").read();
  return new AutoStart(context, stored ?? { nonce: newNonce(context.random), contacts: [] }, mismatch).run();
}

class AutoStart {
  readonly #context: StartContext;
  readonly #settings: Omit<EmptyReport, "id" | "proposal">;
  /** The peer URLs of members that have dialled this one. */
  readonly #diallers = new Set<string>();
  /** Set if --initial-cluster lists this member at other URLs than it advertises. */
  readonly #mismatch: StartError | null;
  #state: JoinState;
  #proposal: NodeId | null = null;

  constructor(context: StartContext, state: JoinState, mismatch: StartError | null) {
    const { config } = context;
    const listed = readInitialCluster(config);
    this.#context = context;
    this.#state = state;
    this.#mismatch = mismatch;
    const listedUrls = mismatch === null ? listed.get(config.name) : undefined;
    this.#settings = {
      state: "empty",
      name: config.name,
      peerUrls: listedUrls ?? parsePeerUrls(config.initialAdvertisePeerUrls),
      initialCluster: formatInitialCluster(listed),
      tokenHash: hashToken(config),
      maxLevel: MAX_FEATURE_LEVEL,
    };
  }

  async run(): Promise<StartPlan> {
    const { clock, onWaiting } = this.#context;
    await this.#save({});
    const handler = waitingHandler(() => this.#report());
    onWaiting?.((request) => {
      this.#noteDialler(request.header("x-peerurls") ?? "");
      return request.path === ANNOUNCE_PATH ? this.#serveAnnouncement(request) : handler(request);
    });
    const log = waitLogger(this.#context);
    for (const startMs = clock.now(); ; await pause(this.#context)) {
      const hasListened = clock.now() - startMs >= LISTEN_MS;
      const result = await this.#round(hasListened);
      if (this.#mismatch !== null && hasListened && this.#state.contacts.length === 0) throw this.#mismatch;
      if (typeof result === "string")
        log("waiting to bootstrap or join a cluster", { code: "waiting-for-cluster", reason: result });
      else if (result !== null) return result;
    }
  }

  /** Returns the plan, the reason for waiting, or null after a step forward. */
  async #round(mayPropose: boolean): Promise<StartPlan | string | null> {
    const self = this.#report();
    const step = decideAuto(self, await this.#probe());
    switch (step.action) {
      case "bootstrap":
        return bootstrapPlan(self.id, step.members);
      case "join":
        return { id: self.id, clusterId: step.clusterId, peers: null, known: step.members };
      case "propose":
        this.#proposal = mayPropose ? step.clusterId : null;
        return null;
      case "wait":
        this.#proposal = null;
        return step.reason;
      case "request": {
        this.#proposal = null;
        const joinResponse = await this.#requestJoin(step.leaderUrl, step.clusterId);
        if (joinResponse.outcome === "wait") return joinResponse.reason;
        if (joinResponse.outcome === "admitted") return null;
        break;
      }
      case "renew-id":
        break;
    }
    await this.#save({ nonce: newNonce(this.#context.random) });
    return null;
  }

  #report(): EmptyReport {
    const id = memberId(this.#settings.peerUrls, this.#state.nonce, null);
    return { ...this.#settings, id, proposal: this.#proposal };
  }

  /** Queries all known peers, and records the members that they name, one of which may be the leader. */
  async #probe(): Promise<readonly PeerProbe[]> {
    const { config } = this.#context;
    const { contacts } = this.#state;
    const urls = this.#otherUrls([...otherInitialUrls(config), ...contacts, ...this.#diallers]);
    const probes = await probeUrls(urls, "join", slowLinkOptions(config));
    const members = probes.flatMap(({ join }) => (join?.state === "member" ? join.members : []));
    const found = this.#otherUrls(members.flatMap(({ peerUrls }) => peerUrls)).slice(0, CONTACTS_MAX);
    if (found.some((url) => !contacts.includes(url))) await this.#save({ contacts: found });
    return probes;
  }

  #serveAnnouncement(request: HttpRequest): HttpResponse {
    if (request.method !== "POST") return methodNotAllowed("POST");
    const query = new URLSearchParams(request.query);
    if (request.header("origin") !== undefined || query.get("tokenHash") !== this.#settings.tokenHash)
      return messageResponse(403, "the sender is not a member of this cluster");
    this.#noteDialler(query.get("peerUrls") ?? "");
    return messageResponse(200, "ok");
  }

  #noteDialler(peerUrls: string): void {
    for (const url of this.#otherUrls(peerUrls.split(",")))
      if (this.#diallers.size < CONTACTS_MAX) this.#diallers.add(url);
  }

  #otherUrls(urls: readonly string[]): readonly string[] {
    const skipped = new Set([...this.#settings.peerUrls, ...NO_PEER_URLS]);
    return [...new Set(urls)].filter((url) => isPeerUrl(url) && !skipped.has(url));
  }

  async #requestJoin(leaderUrl: string, clusterId: NodeId): Promise<JoinResponse> {
    const { config, signal } = this.#context;
    const { id, peerUrls } = this.#report();
    const query = new URLSearchParams({ clusterId, id, peerUrls: peerUrls.join() });
    const options = {
      ...dialOptions(config),
      timeoutMs: requestTimeoutMs(config),
      ...(signal && { signal }),
    };
    try {
      const text = await fetchPeerRoute(leaderUrl, `${JOIN_PATH}?${query.toString()}`, {
        ...options,
        method: "POST",
      });
      return parseJoinResponse(text) ?? { outcome: "wait", reason: `${leaderUrl} sent an unknown response` };
    } catch (error) {
      return { outcome: "wait", reason: `the join request to ${leaderUrl} failed: ${reasonOf(error)}` };
    }
  }

  async #save(change: Partial<JoinState>): Promise<void> {
    const state = { ...this.#state, ...change };
    await marker(this.#context, "join-state").write(state);
    this.#state = state;
  }
}
