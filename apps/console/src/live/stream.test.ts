import { afterEach, expect, test, vi } from "vitest";
import { linesOf } from "./lines.ts";
import type { FromStream, Listener } from "./messages.ts";
import { ChangeStream } from "./stream.ts";

afterEach(() => {
  vi.unstubAllGlobals();
  vi.useRealTimers();
});

/** Returns an open response body and a function that writes to it. */
function openBody(): { readonly body: ReadableStream<Uint8Array>; readonly write: (text: string) => void } {
  const { readable, writable } = new TransformStream<Uint8Array, Uint8Array>();
  const writer = writable.getWriter();
  return { body: readable, write: (text) => void writer.write(new TextEncoder().encode(text)) };
}

function pageOf(messages: FromStream[]): Listener {
  return { post: (message) => void messages.push(message) };
}

test("blank lines keep a stream alive, and a silent stream times out", async () => {
  vi.useFakeTimers();
  const { body, write } = openBody();
  const lines = linesOf(body);
  const first = lines.next();
  for (let time = 0; time < 4; time++) {
    await vi.advanceTimersByTimeAsync(30_000);
    write("\n");
  }
  write("a\nb\n");
  expect((await first).value).toEqual(["a", "b"]);

  const next = expect(lines.next()).rejects.toThrow("watch stream timed out");
  await vi.advanceTimersByTimeAsync(60_000);
  await next;
});

test("a tab that rejoins after a restore from backup reloads everything", async () => {
  let index = 500;
  const bodies: ReturnType<typeof openBody>[] = [];
  vi.stubGlobal("location", { href: "http://127.0.0.1:1/ui/worker.js" });
  vi.stubGlobal("fetch", async (url: string) => {
    if (url.endsWith("/me")) return Response.json({ read: ["/*"], index });
    bodies.push(openBody());
    return new Response(bodies.at(-1)?.body);
  });
  const stream = new ChangeStream();
  const [seen, others]: [FromStream[], FromStream[]] = [[], []];
  const [page, other] = [pageOf(seen), pageOf(others)];
  stream.receive(page, { type: "join", after: null });
  stream.receive(other, { type: "join", after: null });
  await expect.poll(() => bodies.length).toBe(1);
  const start = seen.find((message) => message.type === "start");
  stream.receive(page, { type: "leave" });

  index = 100;
  bodies[0]?.write('event: gap\ndata: {"from":501,"through":501}\n\n');
  await expect.poll(() => bodies.length).toBe(2);
  seen.length = 0;
  stream.receive(page, { type: "join", after: { run: start?.run ?? 0, index: 500 } });

  expect(seen.map(({ type }) => type)).toEqual(["login", "state", "start"]);
  for (const one of [page, other]) stream.receive(one, { type: "leave" });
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
  stream.receive(page, { type: "join", after: null });
  await vi.advanceTimersByTimeAsync(10_000);
  expect(watches).toBe(9);

  hasLeader = true;
  await vi.advanceTimersByTimeAsync(2_000);
  expect(seen.flatMap((message) => (message.type === "state" ? message.state : []))).toEqual([
    "live",
    "no-leader",
    "live",
  ]);
  stream.receive(page, { type: "leave" });
});
