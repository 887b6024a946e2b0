// The simulated network. Messages have independent delays and can be reordered, dropped, duplicated or
// blocked by a one-way cut. The random draws for a link's nth message depend only on the seed, the link and
// n.

import { decodeMessage, encodeMessage } from "../codec/index.ts";
import { isKnownToEtcd2, MessageType, type Message } from "../message.ts";
import type { NodeId } from "../types.ts";
import type { ClusterShape } from "./profile.ts";
import { RandomStream } from "./random-stream.ts";
import type { World } from "./world.ts";

const DELAY_MIN_MICROS = 200;
const DELAY_MAX_MICROS = 4_000;
/** Maximum extra delay of a late message. */
const LATE_MAX_MS = 1_500;
const SNAPSHOT_MAX_MS = 150;
/** Delay before the sender learns that a snapshot was lost. */
const SNAPSHOT_TIMEOUT_MS = 400;

/** Per-message fault probabilities. */
export interface NetworkConditions {
  readonly drop: number;
  readonly duplicate: number;
  /** Probability of an extra delay of up to 1.5 s, which may span a term change. */
  readonly late: number;
}

/** A network without faults. */
export const HEALTHY: NetworkConditions = Object.freeze({ drop: 0, duplicate: 0, late: 0 });

/** A network endpoint. */
export interface Receiver {
  /**
   * Returns false if no process is running. `isFresh` is false if the recipient has restarted since the send.
   */
  deliver(message: Message, isFresh: boolean): boolean;
  /** Returns the running process, or null. */
  process(): object | null;
  /**
   * Identifies the connection for messages that etcd 2.x cannot parse. Returns the same object while the same
   * kv process runs, and null if there is no such process.
   */
  connection(): object | null;
  reportUnreachable(id: NodeId): void;
  reportSnapshot(id: NodeId, delivered: boolean): void;
  /** Reports that `id` closed its connections. */
  reportPeerDown(id: NodeId): void;
}

interface Link {
  readonly random: RandomStream;
  isCut: boolean;
  /** Arrival time of the last in-order message, which the next one must not overtake. */
  lastArrivalMs: number;
  latestArrivalMs: number;
}

/** Directed links between all members. */
export class SimNetwork {
  conditions: NetworkConditions = HEALTHY;
  readonly #world: World;
  readonly #seed: number;
  readonly #shape: Pick<ClusterShape, "isEncoded" | "isOrdered">;
  readonly #receivers = new Map<NodeId, Receiver>();
  readonly #links = new Map<string, Link>();

  constructor(world: World, seed: number, shape: Pick<ClusterShape, "isEncoded" | "isOrdered">) {
    this.#world = world;
    this.#seed = seed;
    this.#shape = shape;
  }

  add(id: NodeId, receiver: Receiver): void {
    this.#receivers.set(id, receiver);
  }

  /** Blocks or unblocks messages in one direction. */
  setCut(from: NodeId, to: NodeId, isCut: boolean): void {
    this.#link(from, to).isCut = isCut;
  }

  isCut(from: NodeId, to: NodeId): boolean {
    return this.#link(from, to).isCut;
  }

  /** Restores all links and clears the network faults. */
  heal(): void {
    this.conditions = HEALTHY;
    for (const link of this.#links.values()) link.isCut = false;
  }

  /** Whether the member's running process has announced that it supports all message types. */
  isKv(id: NodeId): boolean {
    return (this.#receivers.get(id)?.connection() ?? null) !== null;
  }

  /** Notifies the members that `id` can reach that its connections have closed. */
  processExited(id: NodeId): void {
    for (const [other, receiver] of this.#receivers) {
      if (other === id) continue;
      const { random, isCut } = this.#link(id, other);
      const delayMs = random.between(DELAY_MIN_MICROS, DELAY_MAX_MICROS) / 1000;
      if (!isCut) this.#world.after(delayMs, () => receiver.reportPeerDown(id));
    }
  }

  send(from: NodeId, messages: readonly Message[]): void {
    for (const message of messages) this.#send(from, message);
  }

  #send(from: NodeId, message: Message): void {
    const { coverage } = this.#world;
    const link = this.#link(from, message.to);
    const { random } = link;
    const { drop, duplicate, late } = this.conditions;
    // Always make the same number of draws, so that network conditions do not shift later values.
    const isDropped = random.chance(drop);
    const isRepeated = random.chance(duplicate);
    const isLate = random.chance(late);
    const delayMs = random.between(DELAY_MIN_MICROS, DELAY_MAX_MICROS) / 1000;
    const extraMs = random.below(LATE_MAX_MS);
    if (link.isCut || isDropped) {
      coverage.count(link.isCut ? "messageBlocked" : "messageDropped");
      this.#failed(from, message, link.isCut);
      return;
    }
    if (!isKnownToEtcd2(message.type) && this.#receivers.get(message.to)?.connection() === null) {
      coverage.count("messageNotForEtcd2");
      return;
    }
    const isSnapshot = message.type === MessageType.Snap;
    const arrivalMs = isSnapshot ? delayMs + (extraMs % SNAPSHOT_MAX_MS) : delayMs + (isLate ? extraMs : 0);
    // Preserve order on the stream. Snapshots and late messages use separate connections.
    const earliestMs =
      this.#shape.isOrdered && !isSnapshot && !isLate ? link.lastArrivalMs - this.#world.nowMs : 0;
    this.#arrive(from, message, Math.max(arrivalMs, earliestMs), link, !isSnapshot && !isLate);
    if (!isRepeated || isSnapshot) return;
    coverage.count("messageDuplicated");
    this.#arrive(from, message, delayMs + extraMs, link, false);
  }

  #arrive(from: NodeId, message: Message, delayMs: number, link: Link, isInLine: boolean): void {
    const arrivalMs = this.#world.nowMs + delayMs;
    if (arrivalMs < link.latestArrivalMs) this.#world.coverage.count("messageReordered");
    link.latestArrivalMs = Math.max(link.latestArrivalMs, arrivalMs);
    if (isInLine) link.lastArrivalMs = Math.max(link.lastArrivalMs, arrivalMs);
    const carried = this.#shape.isEncoded ? decodeMessage(encodeMessage(message)) : message;
    const connection = this.#receivers.get(message.to)?.connection();
    const process = this.#receivers.get(message.to)?.process();
    this.#world.after(delayMs, () => {
      const hasConnection = this.#receivers.get(message.to)?.connection() === connection;
      if (!isKnownToEtcd2(message.type) && !hasConnection) return;
      const isFresh = this.#receivers.get(message.to)?.process() === process;
      const isDelivered = this.#receivers.get(message.to)?.deliver(carried, isFresh) ?? false;
      if (!isDelivered) {
        this.#world.coverage.count("messageToDeadNode");
        this.#failed(from, message, true);
      } else if (message.type === MessageType.Snap) {
        this.#receivers.get(from)?.reportSnapshot(message.to, true);
      }
    });
  }

  // A transport notices a dead connection but not a dropped message. It always reports a snapshot's result.
  #failed(from: NodeId, message: Message, isNoticed: boolean): void {
    const sender = this.#receivers.get(from);
    if (message.type === MessageType.Snap) {
      this.#world.coverage.count("snapshotLost");
      this.#world.after(SNAPSHOT_TIMEOUT_MS, () => sender?.reportSnapshot(message.to, false));
    } else if (isNoticed && message.type === MessageType.App) {
      sender?.reportUnreachable(message.to);
    }
  }

  #link(from: NodeId, to: NodeId): Link {
    const name = `${from}>${to}`;
    let link = this.#links.get(name);
    if (link === undefined) {
      link = {
        random: new RandomStream(this.#seed, name),
        isCut: false,
        lastArrivalMs: 0,
        latestArrivalMs: 0,
      };
      this.#links.set(name, link);
    }
    return link;
  }
}
