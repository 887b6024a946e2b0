// Creates a member's real client handler, with a readers' budget whose invariants the simulator can check.
// The budget's timers are not events of the world, so they change no seed.

import { Socket } from "node:net";
import type { HttpHandler, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { ReaderBudget, type ReaderBudgetDeps } from "../../packages/server/src/http/call/reader-budget.ts";
import { clientHandler, type ClientHandlerDeps } from "../../packages/server/src/http/client-handler.ts";
import type { MemoryHolder } from "../../packages/server/src/memory/memory-holder.ts";
import type { EtcdServer } from "../../packages/server/src/server.ts";
import { silentLogger } from "../../packages/http/test/support/silent-logger.ts";
import { ManualClock } from "../../packages/http/test/support/manual-clock.ts";

/** The budget tracks only requests that have a socket, so this one gives each request an unconnected socket. */
class SimulatedReaders extends ReaderBudget {
  readonly #sockets = new WeakMap<HttpRequest, Socket>();

  override track(request: HttpRequest, response: HttpResponse): boolean {
    return super.track(this.#withSocket(request), response);
  }

  override reserve(request: HttpRequest, reservedBytes: number): (() => void) | null {
    return super.reserve(this.#withSocket(request), reservedBytes);
  }

  override mayReserve(request: HttpRequest, sizeBytes: number): boolean {
    return super.mayReserve(this.#withSocket(request), sizeBytes);
  }

  override during<T>(request: HttpRequest, holder: MemoryHolder, work: Promise<T>): Promise<T> {
    return super.during(this.#withSocket(request), holder, work);
  }

  #withSocket(request: HttpRequest): HttpRequest & { readonly socket: Socket } {
    const socket = this.#sockets.get(request) ?? new Socket();
    if (!this.#sockets.has(request)) request.signal.addEventListener("abort", () => socket.destroy());
    this.#sockets.set(request, socket);
    return { ...request, socket };
  }
}

const budgets = new WeakMap<EtcdServer, { readonly clock: ManualClock; readonly readers: ReaderBudget }[]>();

export function simulatedClientHandler(
  server: EtcdServer,
  deps: Partial<ClientHandlerDeps> = {},
): HttpHandler {
  const createReaders = (options: ReaderBudgetDeps): ReaderBudget => {
    const clock = new ManualClock();
    const readers = new SimulatedReaders({ ...options, clock });
    budgets.set(server, [...(budgets.get(server) ?? []), { clock, readers }]);
    return readers;
  };
  return clientHandler(server, { ...deps, logger: silentLogger, createReaders });
}

/** Lets time pass for the budgets of a member's handlers, and checks their invariants. */
export function checkReaderBudgets(server: EtcdServer, elapsedMs: number): void {
  for (const { clock, readers } of budgets.get(server) ?? []) {
    clock.advance(elapsedMs);
    readers.checkInvariants();
  }
}
