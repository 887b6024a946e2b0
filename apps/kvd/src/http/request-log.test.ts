import type { HttpHandler, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { expect, test } from "vitest";
import { createLogger } from "../log/logger.ts";
import { withRequestLog } from "./request-log.ts";

const RESPONSE: HttpResponse = { status: 200, headers: [], body: null };
const handler: HttpHandler = () => RESPONSE;
const request = {
  method: "PUT",
  path: "/v2/keys/a",
  query: "value=secret",
  remote: { address: "10.0.0.7" },
} as unknown as HttpRequest;

test("logs requests without their query once the level is set to DEBUG", () => {
  const lines: string[] = [];
  const log = createLogger(
    { format: "etcd", level: "info", packageLevels: new Map() },
    { write: (line: string) => lines.push(line) },
  );
  const logged = withRequestLog(handler, log.child({ pkg: "etcdhttp" }));

  expect(logged(request)).toBe(RESPONSE);
  expect(lines).toStrictEqual([]);

  log.setLevel("debug");
  expect(logged(request)).toBe(RESPONSE);
  expect(lines.map((line) => line.slice(27))).toStrictEqual([
    "D | etcdhttp: request [method=PUT path=/v2/keys/a from=10.0.0.7]\n",
  ]);
});
