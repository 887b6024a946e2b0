import { afterEach, expect, test, vi } from "vitest";
import type { FromStream, Listener } from "./messages.ts";
import { ChangeStream } from "./stream.ts";

afterEach(() => {
  vi.unstubAllGlobals();
  vi.useRealTimers();
});

/** Returns an open response body and a function that writes to it. */
function openBody(signal?: AbortSignal): {
  readonly body: ReadableStream<Uint8Array>;
  readonly write: (text: string) => void;
} {
  const { readable, writable } = new TransformStream<Uint8Array, Uint8Array>();
  const writer = writable.getWriter();
  signal?.addEventListener("abort", () => void writer.abort());
  return { body: readable, write: (text) => void writer.write(new TextEncoder().encode(text)) };
}

function pageOf(messages: FromStream[]): Listener {
  return { post: (message) => void messages.push(message) };
}

test("tells the tabs to read again after a gap and after a reconnect", async () => {
  const bodies: ReturnType<typeof openBody>[] = [];
  vi.stubGlobal("location", { href: "http://127.0.0.1:1/ui/worker.js" });
  vi.stubGlobal("fetch", async (url: string, { signal }: { signal: AbortSignal }) => {
    if (url.endsWith("/me")) return Response.json({ read: ["/*"], index: 5 });
    bodies.push(openBody(signal));
    return new Response(bodies.at(-1)?.body);
  });
  const seen: FromStream[] = [];
  const [stream, page] = [new ChangeStream(), pageOf(seen)];
  const starts = () => seen.flatMap((message) => (message.type === "start" ? message.index : []));
  stream.receive(page, { type: "join" });
  await expect.poll(() => bodies.length).toBe(1);

  bodies[0]?.write('event: gap\ndata: {"from":6,"through":9}\n\nevent: progress\ndata: {"index":11}\n\n');
  await expect.poll(starts).toEqual([5, 9]);
  bodies[0]?.write('event: closed\ndata: {"reason":"stopping"}\n\n');
  await expect.poll(() => bodies.length).toBe(2);
  bodies[1]?.write('event: progress\ndata: {"index":12}\n\n');

  await expect.poll(starts).toEqual([5, 9, 12]);
  stream.receive(page, { type: "leave" });
});

test("reports a member without a leader, and backs off until it has one", async () => {
  vi.useFakeTimers();
  const progress = 'event: progress\ndata: {"index":5}\n\n';
  const closed = 'event: closed\ndata: {"reason":"no-leader"}\n\n';
  let hasLeader = false;
  let watches = 0;
  vi.stubGlobal("location", { href: "http://127.0.0.1:1/ui/worker.js" });
  vi.stubGlobal("fetch", async (url: string) => {
    if (url.endsWith("/me")) return Response.json({ read: ["/*"], index: 5 });
    if (!hasLeader) return new Response(watches++ === 0 ? progress + closed : closed);
    const { body, write } = openBody();
    write(progress);
    return new Response(body);
  });
  const seen: FromStream[] = [];
  const [stream, page] = [new ChangeStream(), pageOf(seen)];
  stream.receive(page, { type: "join" });
  await vi.advanceTimersByTimeAsync(10_000);
  expect(watches).toBeLessThan(12);

  hasLeader = true;
  await vi.advanceTimersByTimeAsync(5_000);
  const states = seen.flatMap((message) => (message.type === "state" ? message.state : []));
  expect(states.filter((state, at) => state !== states[at - 1])).toEqual([
    "connecting",
    "live",
    "no-leader",
    "live",
  ]);
  stream.receive(page, { type: "leave" });
});

test("starts a tab that joins at the last index that the stream has reached", async () => {
  const { body, write } = openBody();
  vi.stubGlobal("location", { href: "http://127.0.0.1:1/ui/worker.js" });
  vi.stubGlobal("fetch", async (url: string) =>
    url.endsWith("/me") ? Response.json({ read: ["/*"], index: 5 }) : new Response(body),
  );
  const seen: FromStream[] = [];
  const [stream, page] = [new ChangeStream(), pageOf(seen)];
  stream.receive(page, { type: "join" });
  await expect.poll(() => seen.at(-1)?.type).toBe("start");
  const events = [{ action: "set", node: { key: "/a", value: "1", createdIndex: 6, modifiedIndex: 6 } }];

  for (const [type, data, index] of [
    ["changes", { index: 6, events }, 6],
    ["gap", { from: 7, through: 9 }, 9],
    ["progress", { index: 11 }, 11],
  ] as const) {
    const count = seen.length;
    write(`event: ${type}\ndata: ${JSON.stringify(data)}\n\n`);
    await expect.poll(() => seen.length).toBeGreaterThan(count);
    const late: FromStream[] = [];
    const latePage = pageOf(late);
    stream.receive(latePage, { type: "join" });
    stream.receive(latePage, { type: "leave" });
    expect(late.at(-1)).toEqual({ type: "start", index, directories: [""] });
  }
  stream.receive(page, { type: "leave" });
});
