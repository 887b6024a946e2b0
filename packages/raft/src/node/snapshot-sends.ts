// Snapshots on their way to other members. A member gets nothing else until the leader knows what became of its
// snapshot, so each one must have an end:
//
//   sendSnapshot       the promise of the transport tells
//   send               reportSnapshot tells, or the member itself when it has the snapshot; or else time does

import { MessageType, type Message } from "../message.ts";
import type { NodeId } from "../types.ts";
import type { Clock } from "./clock.ts";
import type { Transport } from "./transport.ts";

/** After this many losses in a row the time for the next is not doubled any more. */
const MAX_DOUBLINGS = 6;

export interface DeliveriesOptions {
  readonly transport: Transport;
  readonly clock: Clock;
  /** How long a snapshot may be on its way without any word. */
  readonly timeoutMs: number;
  /** Called when a snapshot has ended of which nobody has told `ended`. */
  readonly onEnd: (to: NodeId, delivered: boolean) => void;
}

/** Hands messages to the transport, and sees to it that no snapshot is forgotten. */
export class Deliveries {
  readonly #options: DeliveriesOptions;
  /** Those that went through `send`, until they have an end. */
  readonly #open = new Map<NodeId, { readonly index: number; readonly cancel: () => void }>();
  readonly #lossCounts = new Map<NodeId, number>();

  constructor(options: DeliveriesOptions) {
    this.#options = options;
  }

  /** Hot path. */
  send(messages: readonly Message[]): void {
    const { transport } = this.#options;
    let hasSnapshot = false;
    for (const { type } of messages) hasSnapshot ||= type === MessageType.Snap;
    if (!hasSnapshot) {
      transport.send(messages);
      return;
    }
    const others = messages.filter(({ type }) => type !== MessageType.Snap);
    if (others.length > 0) transport.send(others);
    for (const message of messages) if (message.type === MessageType.Snap) this.#sendSnapshot(message);
  }

  /** A member has answered. If it has the snapshot, nobody else needs to say so. Hot path. */
  answered({ type, from, index, reject }: Message): void {
    if (this.#open.size === 0 || type !== MessageType.AppResp || reject) return;
    const open = this.#open.get(from);
    if (open !== undefined && index >= open.index) this.#options.onEnd(from, true);
  }

  /** The end of a snapshot was reported. */
  ended(id: NodeId, delivered: boolean): void {
    this.#open.get(id)?.cancel();
    this.#open.delete(id);
    if (delivered) this.#lossCounts.delete(id);
  }

  /** Only a leader waits for the end of snapshots. */
  forget(): void {
    for (const { cancel } of this.#open.values()) cancel();
    this.#open.clear();
  }

  #sendSnapshot(message: Message): void {
    const { transport, onEnd } = this.#options;
    if (transport.sendSnapshot === undefined) {
      this.#watch(message);
      transport.send([message]);
      return;
    }
    // What it throws at once is a loss as well.
    new Promise<void>((resolve) => resolve(transport.sendSnapshot!(message))).then(
      () => onEnd(message.to, true),
      () => onEnd(message.to, false), // why is known to the transport; raft sends another one
    );
  }

  // A member that is slow may still be at it: each time it gets twice as long.
  #watch({ to, snapshot }: Message): void {
    const { clock, timeoutMs, onEnd } = this.#options;
    const { index } = snapshot.meta;
    this.#open.get(to)?.cancel();
    const lossCount = this.#lossCounts.get(to) ?? 0;
    const onTimeout = (): void => {
      this.#lossCounts.set(to, lossCount + 1);
      onEnd(to, false);
    };
    const isTimed = timeoutMs < Number.POSITIVE_INFINITY;
    const delayMs = timeoutMs * 2 ** Math.min(lossCount, MAX_DOUBLINGS);
    this.#open.set(to, { index, cancel: isTimed ? clock.after(delayMs, onTimeout) : () => {} });
  }
}
