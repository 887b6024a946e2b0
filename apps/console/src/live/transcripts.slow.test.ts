// Replays the same watch streams to the console's reader and to the client library's. Both must deliver the same
// groups of events and resume from the same index.

import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { setImmediate } from "node:timers/promises";
import { Client } from "@kv/client";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import type { Listener } from "./messages.ts";
import { ChangeStream } from "./stream.ts";

/** Both readers start after this index. */
const START = 10;

const frame = (event: string, data: object): string => `event: ${event}\ndata: ${JSON.stringify(data)}\n\n`;
const progress = (index: number): string => `id: c1-${index}\n${frame("progress", { index })}`;
const closed = (reason: string): string => frame("closed", { reason });

function changes(index: number, ...keys: readonly (string | object)[]): string {
  const events = keys.map((key) => ({
    action: "set",
    node: {
      ...(typeof key === "string" ? { key } : key),
      value: "a\n\ndata: b",
      createdIndex: index,
      modifiedIndex: index,
    },
  }));
  return `id: c1-${index}\n${frame("changes", { index, events })}`;
}

/** Each row has the first connection's body, what a reader delivers, and the index from which it reconnects. */
const TRANSCRIPTS: readonly (readonly [name: string, body: string, delivered: string[], from: number])[] = [
  ["a transaction", changes(11, "/a") + changes(13, "/b", "/c"), ["/a", "/b /c"], 14],
  ["progress on quiet keys", changes(11, "/a") + progress(50), ["/a"], 51],
  ["multi-byte and invalid UTF-8", changes(12, "/€€€€€€€", { keyBase64: "L/8=" }), ["/€€€€€€€ /\udcff"], 13],
  [
    "comments and unknown events",
    `: waiting\n\nevent: later\ndata: text\n\n${changes(11, "/a")}`,
    ["/a"],
    12,
  ],
  ["a truncated event", changes(11, "/a") + changes(12, "/b").slice(0, -9), ["/a"], 12],
  ["an empty body", "", [], 11],
  ["a gap", frame("gap", { from: 11, through: 99 }), ["gap"], 100],
  ["a member without a leader", closed("no-leader"), [], 11],
  ["a member that stops", changes(11, "/a") + closed("stopping"), ["/a"], 12],
  ["an unknown reason for closing", progress(20) + closed("later"), [], 21],
];

/** Starts reading from a server until the test ends, and appends to `delivered`. */
type Reader = (url: string, delivered: string[]) => void;

const consoleReader: Reader = (url, delivered) => {
  vi.stubGlobal("location", { href: `${url}/ui/worker.js` });
  const stream = new ChangeStream();
  const tab: Listener = {
    post(message) {
      if (message.type === "events") delivered.push(message.events.map(({ node }) => node.key).join(" "));
      if (message.type === "start" && message.run > 1) delivered.push("gap");
    },
  };
  stream.receive(tab, { type: "join", after: null });
  onTestFinished(() => stream.receive(tab, { type: "leave" }));
};

const clientReader: Reader = (url, delivered) => {
  const client = new Client({ endpoints: [url] });
  const read = async (): Promise<void> => {
    for await (const group of client.changes("/", { recursive: true, from: START + 1 }))
      delivered.push(group.type === "gap" ? "gap" : group.events.map(({ node }) => node.key).join(" "));
  };
  const ended = read().catch((error: unknown) => error);
  onTestFinished(async () => {
    await client.close();
    expect(await ended).toMatchObject({ code: "E_CLOSED" });
  });
};

/** Sends `body` in small chunks to the first watch, and resolves `resumed` with the start of the second. */
async function replay(body: string): Promise<{ readonly url: string; readonly resumed: Promise<number> }> {
  const { promise: resumed, resolve } = Promise.withResolvers<number>();
  let index = START;
  const server = createServer((request, response) => {
    const { pathname, searchParams } = new URL(request.url ?? "", "http://127.0.0.1");
    const send = async (bytes: Buffer): Promise<void> => {
      response.writeHead(200, {
        "Content-Type": "text/event-stream",
        "X-Etcd-Cluster-Id": "c1",
        "X-Etcd-Index": index,
      });
      index = 99;
      for (let at = 0; at < bytes.length; at += 7) {
        response.write(bytes.subarray(at, at + 7));
        await setImmediate();
      }
      // A reader must act on `closed` itself, so the connection then stays open.
      if (!body.includes("event: closed")) response.end();
    };
    if (pathname === "/ui/api/me") response.end(JSON.stringify({ read: ["/*"], index }));
    else if (pathname !== "/kv/watch") response.writeHead(404).end();
    else if (index === START) void send(Buffer.from(body));
    else resolve(Number(searchParams.get("from")));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => server.close().closeAllConnections());
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, resumed };
}

describe.each([
  ["the console", consoleReader],
  ["the client", clientReader],
])("%s", (_, start) => {
  test.each(TRANSCRIPTS)("reads and resumes after %s", async (_name, body, expected, from) => {
    const { url, resumed } = await replay(body);
    const delivered: string[] = [];
    start(url, delivered);

    expect(await resumed).toBe(from);
    expect(delivered).toEqual(expected);
  });
});
