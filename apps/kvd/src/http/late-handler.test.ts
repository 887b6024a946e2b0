import { expect, test } from "vitest";
import type { HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { lateHandler } from "./listeners.ts";

// oxlint-disable-next-line typescript/no-unsafe-type-assertion -- only the path is read
const requestFor = (path: string): HttpRequest => ({ path }) as HttpRequest;

const response = (status: number): HttpResponse => ({ status, headers: [], body: null });

test("holds requests until serve is called, except for paths with an early response", async () => {
  const late = lateHandler(({ path }) => (path === "/health" ? response(503) : null));
  const waiting = late.handle(requestFor("/v2/keys/a"));

  expect(late.handle(requestFor("/health"))).toEqual(response(503));
  late.serve(() => response(200));

  expect(await waiting).toEqual(response(200));
  expect(await late.handle(requestFor("/health"))).toEqual(response(200));
});
