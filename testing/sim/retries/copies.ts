// Checks the responses to all copies of a write, including those that no client waits for, and counts the hazards that
// they show.
//
// - `same-outcome`: all final responses to one write ID are equal, except for the values that an abridged one omits.
// - `outcome-disclosed`: another user or another request with a used ID gets an error, and nothing of the outcome.

import { EtcdErrorCode } from "../applications/library.ts";
import type { World } from "../environment/world.ts";
import type { Machine } from "../machine.ts";
import type { Recoveries } from "../recoveries.ts";
import { tagIn } from "./history.ts";

/** A complete response. */
export interface Reply {
  readonly status: number;
  readonly header: (name: string) => string | null;
  readonly text: string;
}

/** A request that has a write ID. */
export interface Copy {
  readonly session: string;
  readonly number: number;
  readonly tag: string | null;
  readonly machine: Machine;
  readonly sentMs: number;
}

/** Returns `recorded`, `repeated`, `abridged` or `forgotten`, or undefined if the response is not final. */
export function verdictOf({ header }: Pick<Reply, "header">): string | undefined {
  return header("x-kv-write")?.split(" ")[1];
}

/** The responses of one simulation. */
export class Copies {
  /** Whether a quota or a revocation now rejects new writes. */
  isRestricted = false;
  /** Whether the revocation has been requested. A response omits the values that its user may no longer read. */
  mayBeRevoked = false;
  /** The write that a member had applied, but not fsynced, when it lost power. */
  unsynced: { readonly tag: string; readonly machine: Machine } | null = null;
  readonly #world: World;
  readonly #recoveries: Recoveries;
  readonly #outcomes = new Map<string, { reply: Reply; atMs: number; generation: number }>();
  readonly #lastNumbers = new Map<string, number>();

  constructor(recoveries: Recoveries) {
    this.#world = recoveries.cluster.world;
    this.#recoveries = recoveries;
  }

  sent({ session, number }: Copy): void {
    this.#lastNumbers.set(session, Math.max(number, this.#lastNumbers.get(session) ?? 0));
  }

  check(copy: Copy, reply: Reply): void {
    const world = this.#world;
    const { generation } = this.#recoveries.cluster;
    const id = `${copy.session} ${copy.number}`;
    const verdict = verdictOf(reply);
    const first = this.#outcomes.get(id);
    if (verdict === undefined) return;
    if (verdict === "forgotten") {
      if (first === undefined) return;
      if (first.generation < generation) return world.count("copyRejectedAfterRecovery");
      const isLast = copy.number === this.#lastNumbers.get(copy.session);
      return world.count(isLast ? "copyRejectedAfterEviction" : "copyRejectedAfterLaterWrite");
    }
    if (first === undefined) return void this.#outcomes.set(id, { reply, atMs: world.nowMs, generation });
    this.#countRepeat(copy, reply, first.atMs);

    const isAbridged = this.mayBeRevoked || verdict === "abridged" || verdictOf(first.reply) === "abridged";
    const [expected, actual] = [describe(first.reply, isAbridged), describe(reply, isAbridged)];
    if (expected !== actual)
      world.violate("same-outcome", `${id} got ${expected.slice(0, 400)} and ${actual.slice(0, 400)}`);
  }

  /** Checks the response to a request that has reused the ID of a finished write. */
  checkForgery(forger: "otherUser" | "otherRequest", reply: Reply): void {
    const isDenied = reply.text.includes(`"errorCode":${EtcdErrorCode.WriteIdInUse}`);
    const verdict = verdictOf(reply) ?? "forgotten";
    if (reply.status < 400 || tagIn(reply.text) !== null || (verdict !== "forgotten" && !isDenied))
      this.#world.violate("outcome-disclosed", `${forger} got ${reply.status} ${reply.text.slice(0, 400)}`);
    if (isDenied) this.#world.count(`${forger}Denied`);
  }

  #countRepeat({ tag, machine, sentMs }: Copy, reply: Reply, firstOutcomeMs: number): void {
    const world = this.#world;
    world.count("outcomeRepeated");
    if (sentMs < firstOutcomeMs) world.count("copiesRaced");
    if (this.isRestricted && reply.status < 300) world.count("repeatedDespiteRestriction");
    if (!this.isRestricted && verdictOf(reply) === "abridged") world.count("outcomeAbridged");
    if (machine.restoredAtMs > firstOutcomeMs) world.count("repeatedFromSnapshot");
    if (this.unsynced?.tag === tag && this.unsynced.machine === machine) world.count("repeatedAfterReplay");
  }
}

function describe({ status, header, text }: Reply, isAbridged: boolean): string {
  return `${status} ${header("etag") ?? ""} ${isAbridged ? "" : text}`;
}
