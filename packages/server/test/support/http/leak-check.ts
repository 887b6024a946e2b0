// The client handler for tests. After each test, it asserts that its requests have released all that they took.

import type { HttpHandler } from "@kv/rafthttp/http";
import { expect, onTestFinished, TestRunner, vi } from "vitest";
import type { Server } from "../../../src/api/server-api.ts";
import { EtcdServer } from "../../../src/member/etcd-server.ts";
import { AdmissionGate } from "../../../src/memory/admission-gate.ts";
import { inputBudget } from "../../../../http/src/engine/http2/input-budget.ts";
import { uploadBacklog } from "../../../../http/src/memory/upload-budget.ts";
import { ReaderBudget } from "../../../src/http/call/reader-budget.ts";
import { clientHandler, type ClientHandlerDeps } from "../../../src/http/client-handler.ts";
import { KeyMetrics } from "../../../src/http/v2/keys/key-metrics.ts";

/** Returns the number of resources in use, by kind. */
type Census = () => Record<string, number>;

/** The censuses of the current test. */
const censuses: Census[] = [];

/** Like `clientHandler`. Call it in a test or in `beforeEach`. */
export function checkedHandler(server: Server, deps: Partial<ClientHandlerDeps> = {}): HttpHandler {
  if (TestRunner.getCurrentTest() === undefined) throw new Error("a checked handler belongs to one test");
  if (censuses.length === 0) {
    censuses.push(trackReservations());
    onTestFinished(() => expectNoLeaks().finally(() => (censuses.length = 0)));
  }
  const { metrics = new KeyMetrics() } = deps;
  const { streams } = metrics;
  censuses.push(() => ({
    slots: streams.listings,
    slotWaiters: streams.listingsWaiting,
    watchStreams: streams.streams,
    v3Watches: streams.v3Watches,
    storeWatchers: server.storeStats().watchers,
    changeListeners: server.localState.store.changes.listeners.size,
    proposalWaiters: server instanceof EtcdServer ? server.metrics().proposalsPending : 0,
  }));
  return clientHandler(server, { ...deps, metrics });
}

/** Waits until nothing is in use, because a closed stream releases its watchers in later event-loop iterations. */
export function expectNoLeaks(): Promise<void> {
  return vi.waitFor(() => expect(resourcesInUse(), "resources still in use").toEqual([]), {
    interval: 2,
    timeout: 10_000,
  });
}

export function resourcesInUse(): [kind: string, count: number][] {
  return censuses.flatMap((census) => Object.entries(census())).filter(([, count]) => count !== 0);
}

/** No metric shows the gate's reservations, and the reader budget charges nothing for a request without a socket. */
function trackReservations(): Census {
  const reservations = new Set<object>();
  // oxlint-disable-next-line typescript/unbound-method -- the spy passes `this` on
  const { reserve } = ReaderBudget.prototype;
  const readers = vi.spyOn(ReaderBudget.prototype, "reserve");
  readers.mockImplementation(function (this: ReaderBudget, request, sizeBytes) {
    const release = reserve.call(this, request, sizeBytes);
    if (release === null) return null;
    reservations.add(release);
    return () => {
      reservations.delete(release);
      release();
    };
  });
  const gate = vi.spyOn(AdmissionGate.prototype, "reserve");
  onTestFinished(() => {
    readers.mockRestore();
    gate.mockRestore();
  });
  const uploadBytes = uploadBacklog.total + inputBudget.total; // the budgets belong to the process
  return () => ({
    readerReservations: reservations.size,
    gateReservations: gate.mock.calls.filter(([id], at) =>
      (gate.mock.contexts[at] as AdmissionGate).isReserved(id),
    ).length,
    uploadBytes: Math.max(0, uploadBacklog.total + inputBudget.total - uploadBytes),
  });
}
