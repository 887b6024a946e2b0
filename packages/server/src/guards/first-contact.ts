// Applies the start-up decision table to peers that were down when this member started without data.
//
// A member that has lost its disk derives the same ID again, but has forgotten its votes and acknowledgements.
// Raft therefore receives a peer's messages only after that peer has reported that the ID has never published.
// Until then the member cannot vote for the peer, acknowledge its entries or count its vote.
//
// The peers that respond may all be new too, while the one with the data is down. If no state is given, a founder of a
// cluster above level 0 therefore receives no message until every other founder has responded.
//
//   marker written ─► WAL created ─► senders are checked ─► leader known ─► marker removed ─► member publishes
//
// The marker is a file in the data directory, which makes the check continue after a restart. While it exists, this data
// directory has not published the member's URLs, so any publication that a peer knows came from a previous directory.

import type { Logger } from "@kv/http";
import type { Message, NodeId } from "@kv/raft";
import type { HttpRequest } from "@kv/rafthttp";
import type { Clock } from "../runtime/clock.ts";
import { otherInitialUrls } from "../cluster/urls.ts";
import { requestTimeoutMs, type ServerConfig } from "../config/config.ts";
import { StartError } from "../errors/fatal-errors.ts";
import type { Member } from "../api/server-api.ts";
import { probePeer, type PeerProbe } from "../cluster/probe-peers.ts";
import { decideStart, hasStarted } from "./decide-start.ts";
import { MessageGate } from "@kv/rafthttp/internal";
import { waitLogger } from "../runtime/wait-logger.ts";

/** Caps the senders, and the URLs of each, that request headers can register. */
const REPORTED_MAX = 64;
const POLL_INTERVAL_MS = 1_000;
/** Shorter, because a new cluster starts only after these queries. */
const FOUNDER_POLL_MS = 250;

const OTHER_CLUSTER = "another cluster is running";

/** How a member that has not published yet was first started. */
export interface FirstStart {
  readonly mode: "new" | "join" | "restored" | "auto";
  /** The members that it bootstrapped with. With `auto`, their IDs do not follow from the flags. */
  readonly initialMembers: readonly Member[];
}

export interface FirstContactDeps {
  readonly id: NodeId;
  readonly clusterId: NodeId;
  readonly mode: FirstStart["mode"];
  /** The members that must all respond before this member takes part in raft. */
  readonly awaited: readonly Member[];
  readonly config: ServerConfig;
  readonly clock: Clock;
  readonly logger: Logger;
  /**
   * The members in this member's own raft log. If it has published there, the marker is outdated: etcd or an older
   * release has run on the directory, and neither removes the marker.
   */
  readonly loggedMembers: readonly Member[];
  readonly members: () => readonly Member[];
  readonly removeMarker: () => Promise<void>;
  /** Passes a message that was held to raft. */
  readonly deliver: (message: Message) => void;
  readonly onFatal: (error: unknown) => void;
}

/** Holds raft messages until their sender has been checked. */
export class FirstContact {
  readonly #deps: FirstContactDeps;
  readonly #log: ReturnType<typeof waitLogger>;
  readonly #gate: MessageGate;
  /** The peer URLs in each sender's requests. A sender may have been added or moved since the bootstrap. */
  readonly #reportedUrls = new Map<string, readonly string[]>();
  /** The IDs of the awaited members that have not responded yet. */
  readonly #silent = new Set<NodeId>();
  #waitUntilMs = Number.NEGATIVE_INFINITY;
  #finished: Promise<void> | null = null;

  constructor(deps: FirstContactDeps) {
    this.#deps = deps;
    this.#log = waitLogger(deps);
    this.#gate = new MessageGate({
      check: (sender) => this.#checkSender(sender),
      deliver: deps.deliver,
      onError: (error) => this.#fail(error),
    });
    const hasPublished = deps.loggedMembers.some((member) => member.id === deps.id && hasStarted(member));
    // With `auto`, no two data directories have the same ID.
    if (deps.mode === "auto" || hasPublished) this.#gate.open();
    for (const url of otherInitialUrls(deps.config)) this.#poll(url);
    for (const member of deps.awaited) if (member.id !== deps.id) void this.#awaitFounder(member);
  }

  /** Whether the member must serve nothing: a founder has not responded, or a listed peer belongs to another cluster. */
  get isWaiting(): boolean {
    if (this.#gate.state === "open") return false;
    return this.#silent.size > 0 || this.#deps.clock.now() < this.#waitUntilMs;
  }

  /** Records where the sender of a transport request can be queried. */
  observe(request: HttpRequest): void {
    if (this.#gate.state !== "checking" || request.header("x-etcd-cluster-id") !== this.#deps.clusterId)
      return;
    const [from, urls] = [request.header("x-server-from"), request.header("x-peerurls")];
    if (from !== undefined && urls !== undefined && this.#reportedUrls.size < REPORTED_MAX)
      this.#reportedUrls.set(from, urls.split(",", REPORTED_MAX));
  }

  /** Returns false if raft may receive the message now. Otherwise it is delivered later or dropped. */
  holds(message: Message): boolean {
    return this.isWaiting || this.#gate.holds(message);
  }

  /** Ends the check once a leader is known. Await it before publishing. Never rejects. */
  async finish(): Promise<void> {
    if (this.#gate.state !== "closed")
      this.#finished ??= this.#pass().catch((error: unknown) => this.#fail(error));
    await this.#finished;
  }

  /** Stops querying peers, and resolves when the data directory is no longer in use. */
  async stop(): Promise<void> {
    if (this.#gate.state === "checking") this.#gate.close();
    await this.#finished;
  }

  async #pass(): Promise<void> {
    this.#gate.open();
    await this.#deps.removeMarker();
  }

  async #checkSender(from: NodeId): Promise<boolean> {
    const known = this.#deps.members().find(({ id }) => id === from)?.peerUrls ?? [];
    const peerUrls = [...new Set([...known, ...(this.#reportedUrls.get(from) ?? [])])];
    const failure = this.#failureOf(await this.#query(peerUrls));
    if (this.#gate.state !== "checking") return false;
    if (failure === null && !this.isWaiting) return true;
    const reason = peerUrls.length === 0 ? "its peer URL is unknown" : (failure ?? OTHER_CLUSTER);
    this.#log("ignoring a peer until it confirms that this member is new", {
      code: "first-contact-failed",
      peer: from,
      reason,
    });
    return false;
  }

  /** Queries a founder until it responds, or until the running cluster no longer has it. Never rejects. */
  async #awaitFounder({ id, name, peerUrls }: Member): Promise<void> {
    this.#silent.add(id);
    while (this.#gate.state === "checking" && this.#silent.has(id)) {
      const reason = this.#failureOf(await this.#query(peerUrls));
      if (reason === null) return void this.#silent.delete(id);
      const fields = { code: "waiting-for-cluster", member: name, peerUrls: peerUrls.join(), reason };
      this.#log("waiting for all members of a new cluster to start", fields);
      await new Promise<void>((resolve) => void this.#deps.clock.after(FOUNDER_POLL_MS, resolve));
    }
  }

  /** Returns why a probe does not count as a response from this member's cluster, or null. */
  #failureOf({ cluster, error }: PeerProbe): string | null {
    const { clusterId } = this.#deps;
    return error ?? ((cluster?.clusterId ?? clusterId) === clusterId ? null : OTHER_CLUSTER);
  }

  /** Keeps querying a listed peer, because a member of another cluster sends no messages. */
  #poll(url: string): void {
    this.#deps.clock.after(POLL_INTERVAL_MS, () => {
      if (this.#gate.state === "checking") void this.#query([url]).then(() => this.#poll(url));
    });
  }

  /** Queries a peer and acts on the decision table. Never rejects. */
  async #query(peerUrls: readonly string[]): Promise<PeerProbe> {
    const { id, clusterId, mode, config, clock, members } = this.#deps;
    const timeoutMs = requestTimeoutMs(config);
    const probe = await probePeer({ peerUrls }, "logged", { ...config, timeoutMs });
    if (this.#gate.state !== "checking") return probe;
    if (probe.cluster?.clusterId === clusterId && probe.cluster.members.some(hasStarted)) {
      const current = new Set(probe.cluster.members.map((member) => member.id));
      for (const removed of this.#silent.difference(current)) this.#silent.delete(removed);
    }
    const decision = decideStart(mode === "new" ? mode : "contact", { id, clusterId, members: members() }, [
      probe,
    ]);
    if (decision?.action === "wait") {
      this.#waitUntilMs = clock.now() + timeoutMs;
      this.#log(decision.message, decision.fields);
    } else if (decision !== null) {
      this.#fail(new StartError("E_BOOTSTRAPPED", decision.message, { fields: decision.fields }));
    }
    return probe;
  }

  #fail(error: unknown): void {
    this.#gate.close();
    this.#deps.onFatal(error);
  }
}
