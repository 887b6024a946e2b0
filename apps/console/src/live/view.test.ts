// Checks against a model server that a view either equals the server's state or is counted as outdated.

import { ClientError } from "@kv/client";
import * as fc from "fast-check";
import { expect, onTestFinished, test, vi } from "vitest";
import { requestJson } from "../session/api.ts";
import { deliver, outdatedCount, restartViews, View, type Source } from "./view.ts";

/** Exceeds a poll's pause, the read's latency and the grace period together. */
const SETTLE_MS = 6_000;
const LATENCY_MS = 50;

const STEPS = ["write", "opaqueWrite", "silentChange", "gap", "reload", "wait"] as const;
const CONDITIONS = ["hidden", "denied", "down", "lagging"] as const;
type Step = (typeof STEPS)[number] | (typeof CONDITIONS)[number];

interface Data {
  readonly index: number;
  /** The indexes of all writes. */
  readonly writes: readonly number[];
  /** The number of changes that have no event, such as TTL refreshes. */
  readonly silent: number;
}

class Server {
  data: Data = { index: 1, writes: [], silent: 0 };
  readonly conditions = new Set<Step>();
  readonly source: Source<Data> = {
    read: async () => {
      const { data, conditions } = this;
      const lagging = { ...data, index: data.index - 1, writes: data.writes.slice(0, -1) };
      const found = conditions.has("lagging") ? lagging : data;
      await new Promise((resolve) => setTimeout(resolve, LATENCY_MS));
      if (conditions.has("down")) throw new ClientError("E_CONNECTION", "reset");
      return conditions.has("denied") ? requestJson("/denied") : found;
    },
    follow: {
      indexOf: ({ index }) => index,
      apply: (data, events) =>
        events.some(({ action }) => action === "delete")
          ? null
          : { ...data, writes: [...data.writes, ...events.map(({ node }) => node.modifiedIndex)] },
    },
  };

  write(): number {
    const index = this.data.index + 1;
    this.data = { ...this.data, index, writes: [...this.data.writes, index] };
    return index;
  }
}

async function take(step: Step, server: Server, view: View<Data>): Promise<void> {
  if (step === "write" || step === "opaqueWrite") {
    const node = { key: "/a", createdIndex: 1, modifiedIndex: server.write() };
    deliver([{ action: step === "write" ? "set" : "delete", node }]);
  } else if (step === "silentChange") server.data = { ...server.data, silent: server.data.silent + 1 };
  else if (step === "gap") restartViews(server.write());
  else if (step === "reload") void view.reload();
  else if (step === "wait") await vi.advanceTimersByTimeAsync(SETTLE_MS);
  else if (!server.conditions.delete(step)) server.conditions.add(step);
}

test.each([true, false])("a settled view is current or outdated, with isPolled: %s", async (isPolled) => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  vi.stubGlobal("location", { href: "http://kv.invalid/ui/" });
  vi.stubGlobal("fetch", async () => Response.json({ errorCode: 110, message: "denied" }, { status: 401 }));
  // Without polls, a view learns of nothing that lacks an event.
  const steps = [...STEPS, ...CONDITIONS].filter(
    (step) => isPolled || !["silentChange", "denied"].includes(step),
  );

  await fc.assert(
    fc.property(fc.array(fc.constantFrom(...steps), { maxLength: 20 }), async (taken) => {
      const server = new Server();
      const { conditions } = server;
      vi.stubGlobal("document", {
        get hidden() {
          return conditions.has("hidden");
        },
      });
      restartViews(1);
      const view = new View({ ...server.source, isPolled: () => isPolled });
      const shown = () => view.state.value.data && { ...view.state.value.data, index: server.data.index };
      try {
        await take("wait", server, view);
        for (const step of [...taken, "wait"] as const) await take(step, server, view);
        if (outdatedCount.value === 0) expect(shown()).toEqual(conditions.has("denied") ? null : server.data);

        conditions.clear();
        await take("wait", server, view);
        expect([shown(), outdatedCount.value]).toEqual([server.data, 0]);
      } finally {
        view.close();
      }
    }),
    { numRuns: 300 },
  );
});
