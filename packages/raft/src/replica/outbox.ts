// Holds this member's commands until they are applied, and resends those that may have been lost. Sessions
// discard the duplicates, so resending is always safe.

import { messageOf } from "@kv/shared/error-message";
import { RaftError } from "../errors.ts";
import type { Clock, SubmitOutcome } from "../node/index.ts";
import { unknownOutcome } from "../node/proposal.ts";
import { Waiter } from "../node/waiter.ts";
import type { NodeId } from "../types.ts";
import { encodeCommand } from "./format.ts";
import type { ProposeOptions } from "./interfaces.ts";
import { isBytes, toJson, utf8 } from "./json.ts";
import { settle, type Outcome } from "./outcome.ts";
import type { CommandId, Session } from "./sessions.ts";

/** Limits the commands from the oldest pending one on, and with them the outcomes that a session stores. */
const MAX_WINDOW = 16_384;
/** Limits the memory of pending commands, in UTF-16 code units or bytes. */
const MAX_PENDING_LENGTH = 64 * 1024 * 1024;
/** A larger entry would delay heartbeats. */
const MAX_COMMAND_BYTES = 4 * 1024 * 1024;
const MAX_REQUEST_ID_LENGTH = 256;
/** The resend interval stops doubling at 8 election timeouts. */
const MAX_DOUBLINGS = 3;

export interface OutboxOptions {
  readonly nodeId: NodeId;
  readonly clock: Clock;
  readonly submit: (data: Uint8Array) => SubmitOutcome;
  /** Returns the time for a new entry, or null if the format has none. */
  readonly timeMs: () => number | null;
  /** The delay before the first resend. */
  readonly resendMs: number;
}

interface PendingCommand<Result> {
  readonly waiter: Waiter<Result>;
  /** JSON text, or the bytes of a binary command. It is read only while `data` is null. */
  payload: string | Uint8Array;
  readonly requestId: string | null;
  /** The entry that was last submitted, or null if none was. */
  data: Uint8Array | null;
  sendCount: number;
  dueMs: number;
}

/** The pending commands of one process run. */
export class Outbox<Result> {
  readonly #options: OutboxOptions;
  readonly #pending = new Map<number, PendingCommand<Result>>();
  #pendingLength = 0;
  #nextSequence = 0;
  /** The lowest pending sequence number, or `#nextSequence` if none is pending. */
  #firstPending = 0;
  /** The epoch of this process's session, or 0 until it is open. */
  #epoch = 0;

  constructor(options: OutboxOptions) {
    this.#options = options;
  }

  /** Whether this process's session is open. Until then, commands wait. */
  get isOpen(): boolean {
    return this.#epoch !== 0;
  }

  /** The results of the commands that are pending now. */
  get results(): Promise<Result>[] {
    return Array.from(this.#pending.values(), ({ waiter }) => waiter.promise);
  }

  /** Sends a command and waits for its outcome. See `Replica.propose`. */
  async propose(command: unknown, options: ProposeOptions): Promise<Result> {
    options.signal?.throwIfAborted();
    const payload = isBytes(command) ? checkBytes(command) : commandJson(command);
    const { length } = payload;
    const requestId = checkRequestId(options.requestId);
    if (
      this.#nextSequence - this.#firstPending >= MAX_WINDOW ||
      this.#pendingLength + length > MAX_PENDING_LENGTH
    ) {
      throw new RaftError("E_BUSY", "too many commands are waiting");
    }
    const waiter = new Waiter<Result>(this.#options.clock, options, () =>
      pending.data === null ? notProposed() : unknownOutcome("timed out"),
    );
    const pending: PendingCommand<Result> = {
      waiter,
      payload,
      requestId,
      data: null,
      sendCount: 0,
      dueMs: 0,
    };
    const sequence = this.#nextSequence++;
    this.#pending.set(sequence, pending);
    this.#pendingLength += length;
    try {
      // The caller may change its bytes after this call. An entry has its own copy.
      if (!this.#send(sequence, pending) && typeof payload !== "string")
        pending.payload = new Uint8Array(payload);
      return await waiter.promise;
    } finally {
      this.#pending.delete(sequence);
      this.#pendingLength -= length;
      while (this.#firstPending < this.#nextSequence && !this.#pending.has(this.#firstPending))
        this.#firstPending++;
    }
  }

  /** Adopts this process's session, and settles the commands whose outcomes arrived in a snapshot. */
  useSession({ epoch, outcomes }: Session): void {
    this.#epoch = epoch;
    for (const [sequence, outcome] of outcomes) this.#settle(sequence, outcome);
  }

  /** Settles an applied command if this process proposed it. */
  applied({ nodeId, epoch, sequence }: CommandId, outcome: Outcome): void {
    if (epoch === this.#epoch && nodeId === this.#options.nodeId) this.#settle(sequence, outcome);
  }

  /** Marks commands as due because they never left this member. */
  returned(data: readonly Uint8Array[]): void {
    const unsent = new Set<Uint8Array | null>(data);
    for (const pending of this.#pending.values()) if (unsent.has(pending.data)) pending.dueMs = 0;
  }

  /** Marks all commands as due, because the leader or the connection to it has changed. */
  markAllDue(): void {
    for (const pending of this.#pending.values()) pending.dueMs = 0;
  }

  /** Sends the commands that are due. Must not be called from inside the raft loop. */
  sendDue(): void {
    const nowMs = this.#options.clock.now();
    for (const [sequence, pending] of this.#pending) {
      if (pending.dueMs <= nowMs && !pending.waiter.isSettled && !this.#send(sequence, pending)) return;
    }
  }

  /** Rejects all commands with `error`, or with E_UNKNOWN if they were sent. */
  rejectAll(error: RaftError): void {
    for (const { waiter, data } of this.#pending.values()) {
      waiter.reject(data === null ? error : unknownOutcome("the replica stopped", error));
    }
  }

  #settle(sequence: number, outcome: Outcome): void {
    const pending = this.#pending.get(sequence);
    if (pending !== undefined) settle(pending.waiter, outcome);
  }

  // Returns false if no other command can be sent either.
  #send(sequence: number, pending: PendingCommand<Result>): boolean {
    if (!this.isOpen) return false;
    const { nodeId, clock, submit, resendMs } = this.#options;
    const id = {
      nodeId,
      epoch: this.#epoch,
      sequence,
      firstPending: this.#firstPending,
      requestId: pending.requestId,
    };
    const data = pending.data ?? encodeCommand(id, pending.payload, this.#options.timeMs());
    if (submit(data) !== "ok") return false;
    pending.data = data;
    // Back off, because resending adds to the load of a cluster that is merely slow.
    pending.dueMs = clock.now() + resendMs * 2 ** Math.min(pending.sendCount++, MAX_DOUBLINGS);
    return true;
  }
}

function notProposed(): RaftError {
  return new RaftError("E_PROPOSAL_DROPPED", "timed out waiting for a quorum; the command was not proposed");
}

function checkBytes(command: Uint8Array): Uint8Array {
  if (command.length <= MAX_COMMAND_BYTES) return command;
  throw new RaftError("E_CONFIG", "invalid command: it exceeds 4 MiB");
}

function commandJson(command: unknown): string {
  let json: string;
  try {
    json = toJson(command);
  } catch (cause) {
    throw new RaftError("E_CONFIG", `invalid command: ${messageOf(cause)}`, { cause });
  }
  // A UTF-16 code unit takes at most three bytes, so short commands need no encoding.
  if (json.length * 3 <= MAX_COMMAND_BYTES || utf8(json).length <= MAX_COMMAND_BYTES) return json;
  throw new RaftError("E_CONFIG", "invalid command: its JSON exceeds 4 MiB");
}

function checkRequestId(requestId: unknown): string | null {
  if (requestId === undefined) return null;
  if (typeof requestId === "string" && requestId !== "" && requestId.length <= MAX_REQUEST_ID_LENGTH)
    return requestId;
  throw new RaftError("E_CONFIG", `requestId must be a string of 1 to ${MAX_REQUEST_ID_LENGTH} characters`);
}
