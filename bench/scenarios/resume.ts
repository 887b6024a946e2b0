// Times quiet watch streams that resume 5 s behind, as after a failover, and as many new streams.

import { connect } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { alternate, type Ratio } from "./api-ratios.ts";
import { LightClient } from "../load/light-client.ts";
import { VALUE } from "../load/operations.ts";
import { formatCount } from "../report/rows.ts";
import type { Settings } from "../harness/server.ts";
import { startServer } from "../harness/servers.ts";

const WRITES_PER_SECOND = 4_000;
const WRITES_PER_REQUEST = 100;
const BACKLOG_EVENTS = 5 * WRITES_PER_SECOND;

/** The streams that connect at a time, which must fit the listener's accept queue. */
const CONNECTING = 200;

/** Measures the time until every stream is current, while other keys change. @throws {Error} on a gap. */
export async function measureResume(count: number, settings: Settings): Promise<readonly Ratio[]> {
  const pairs = await alternate([true, false], settings.rounds, async (resumes) => {
    await using server = await startServer("kvd", { ...settings, members: 1, featureLevel: 3 });
    const url = new URL(await server.url());
    await using client = new LightClient(url.origin, 1);
    const write = (keys: number) =>
      client.setMany(keys, (n) => ({ key: `/other/${n % 1_000}`, value: VALUE }));
    const { index } = JSON.parse(await client.post("/kv/txn", {})) as { index: number };
    await write(BACKLOG_EVENTS);

    using sockets = new DisposableStack();
    const streams: { current: number; failure: Error | null } = { current: 0, failure: null };
    const open = (n: number, onOpen: (value: unknown) => void): void => {
      const socket = sockets.adopt(connect(Number(url.port), url.hostname), (own) => void own.destroy());
      const query = `key=/agents/${n}&recursive=true${resumes ? `&from=${index + 1}` : ""}`;
      socket.write(`GET /kv/watch?${query} HTTP/1.1\r\nHost: ${url.host}\r\n\r\n`);
      socket.on("error", (error) => (streams.failure = error)).once("data", onOpen);
      let text = "";
      socket.on("data", (chunk) => {
        if (text.includes("event: progress")) return;
        text += chunk.toString();
        if (/^HTTP\/1.1 [^2]|event: (?:gap|closed)/.test(text))
          streams.failure = new Error(`a stream failed: ${text}`);
        else if (text.includes("event: progress")) streams.current++;
      });
    };
    const numbers = Array.from({ length: count }).keys();
    const openAll = async (): Promise<void> => {
      for (const n of numbers) await new Promise((resolve) => open(n, resolve));
    };
    const load = async (): Promise<void> => {
      while (streams.current < count) {
        if (streams.failure !== null) throw streams.failure;
        await Promise.all([
          write(WRITES_PER_REQUEST),
          delay((1_000 * WRITES_PER_REQUEST) / WRITES_PER_SECOND),
        ]);
      }
    };
    const startMs = performance.now();
    await Promise.all([load(), ...Array.from({ length: CONNECTING }, openAll)]);
    return performance.now() - startMs;
  });
  return [
    {
      title: `${formatCount(count, "quiet stream")} resume 5 s behind`,
      reference: "New streams",
      unit: "ms",
      pairs,
    },
  ];
}
