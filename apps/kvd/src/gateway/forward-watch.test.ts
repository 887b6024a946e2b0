import { getEventListeners } from "node:events";
import type { HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { beforeEach, expect, test } from "vitest";
import { passPollOn } from "./passed-polls.ts";

let moved: AbortController;
let client: AbortController;
let request: HttpRequest;
beforeEach(() => {
  moved = new AbortController();
  client = new AbortController();
  request = { signal: client.signal } as HttpRequest;
});

const listenerCount = (): number => getEventListeners(moved.signal, "abort").length;

/** As etcd answers: the head at once, and the event when there is one. */
const answer = (): HttpResponse => ({ status: 200, headers: [], body: event() });

async function* event(): AsyncIterable<string> {
  yield "event";
}

async function read({ body }: HttpResponse): Promise<string> {
  let text = "";
  for await (const piece of body as AsyncIterable<string>) text += piece;
  return text;
}

test("nothing of a poll stays when it has its event, when etcd fails, or when the client has gone", async () => {
  const response = await passPollOn(answer, request, moved.signal);
  expect(listenerCount()).toBe(1);
  expect(await read(response)).toBe("event");
  expect(listenerCount()).toBe(0);

  const failing = passPollOn(() => Promise.reject(new Error("gone")), request, moved.signal);
  await expect(failing).rejects.toThrow("gone");
  expect(listenerCount()).toBe(0);

  await passPollOn(answer, request, moved.signal);
  client.abort();
  expect(listenerCount()).toBe(0);
});

test.each([
  ["the keys move", () => moved.abort()],
  ["its client goes away", () => client.abort()],
])("a poll is given up when %s", async (_when, happen) => {
  const signals: AbortSignal[] = [];
  await passPollOn(
    ({ signal }) => {
      signals.push(signal);
      return answer();
    },
    request,
    moved.signal,
  );
  expect(signals[0]?.aborted).toBe(false);

  happen();

  expect(signals[0]?.aborted).toBe(true);
});
