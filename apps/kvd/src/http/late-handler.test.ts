import { expect, test } from "vitest";
import type { HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { lateHandler } from "./listeners.ts";

// oxlint-disable-next-line typescript/no-unsafe-type-assertion -- a handler for these tests sees the path alone
const requestFor = (path: string): HttpRequest => ({ path }) as HttpRequest;

const answer = (status: number): HttpResponse => ({ status, headers: [], body: null });

test("before a member serves, requests wait for it, but not those for which there is an answer already", async () => {
  const late = lateHandler(new Map([["/health", answer(503)]]));
  const waiting = late.handle(requestFor("/v2/keys/a"));

  expect(late.handle(requestFor("/health"))).toEqual(answer(503));
  late.serve(() => answer(200));

  expect(await waiting).toEqual(answer(200));
  expect(await late.handle(requestFor("/health"))).toEqual(answer(200));
});
