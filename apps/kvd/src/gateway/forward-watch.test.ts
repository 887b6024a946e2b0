import { getEventListeners } from "node:events";
import type { HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { beforeEach, expect, test } from "vitest";
import { forwardWatch } from "./forward-watch.ts";

let cutover: AbortController;
let client: AbortController;
let request: HttpRequest;
beforeEach(() => {
  cutover = new AbortController();
  client = new AbortController();
  request = { signal: client.signal } as HttpRequest;
});

const listenerCount = (): number => getEventListeners(cutover.signal, "abort").length;

/** Responds like etcd: the headers immediately, and the event later. */
const respond = (): HttpResponse => ({ status: 200, headers: [], body: event() });

async function* event(): AsyncIterable<string> {
  yield "event";
}

async function read({ body }: HttpResponse): Promise<string> {
  let text = "";
  for await (const chunk of body as AsyncIterable<string>) text += chunk;
  return text;
}

test("removes its abort listener after the event, an etcd failure or a client disconnect", async () => {
  const response = await forwardWatch(respond, request, cutover.signal);
  expect(listenerCount()).toBe(1);
  expect(await read(response)).toBe("event");
  expect(listenerCount()).toBe(0);

  const failing = forwardWatch(() => Promise.reject(new Error("gone")), request, cutover.signal);
  await expect(failing).rejects.toThrow("gone");
  expect(listenerCount()).toBe(0);

  await forwardWatch(respond, request, cutover.signal);
  client.abort();
  expect(listenerCount()).toBe(0);
});

test.each([
  ["the keys are migrated", () => cutover.abort()],
  ["the client disconnects", () => client.abort()],
])("aborts the watch when %s", async (_when, trigger) => {
  const signals: AbortSignal[] = [];
  await forwardWatch(
    ({ signal }) => {
      signals.push(signal);
      return respond();
    },
    request,
    cutover.signal,
  );
  expect(signals[0]?.aborted).toBe(false);

  trigger();

  expect(signals[0]?.aborted).toBe(true);
});
