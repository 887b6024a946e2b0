import type { Api, Gateway } from "@kv/gateway";
import type { HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { expect, test } from "vitest";
import { throughGate, withClusterId } from "./router.ts";

test("drops a write held during migration if its client has disconnected", async () => {
  const opened = Promise.withResolvers<Api>();
  let enteredCount = 0;
  const gate = {
    api: "v3",
    enter: () =>
      opened.promise.then((api) => {
        enteredCount++;
        return api;
      }),
    leave: () => void enteredCount--,
  };
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- partial fake
  const gateway = { gate, readiness: { isReady: true } } as unknown as Gateway;
  const written: string[] = [];
  const local = ({ path }: HttpRequest): HttpResponse => {
    written.push(path);
    return { status: 200, headers: [], body: null };
  };
  const handle = throughGate(gateway, { local, forward: local });
  const put = async (path: string, { signal }: AbortController): Promise<HttpResponse> =>
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- partial fake
    handle({ method: "PUT", path, query: "", signal } as HttpRequest);
  const client = new AbortController();
  const responses = [put("/v2/keys/abandoned", client), put("/v2/keys/waits", new AbortController())];

  client.abort();
  opened.resolve("v3");

  expect((await Promise.all(responses)).map(({ status }) => status)).toEqual([500, 200]);
  expect(written).toEqual(["/v2/keys/waits"]);
  expect(enteredCount).toBe(0);
});

test.each([
  ["v2", 404],
  ["v3", 200],
])("while the keys are in %s, /kv/ returns %i", async (api, status) => {
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- partial fake
  const gateway = { gate: { api }, readiness: { isReady: true } } as unknown as Gateway;
  const response: HttpResponse = { status: 200, headers: [], body: null };
  const handle = throughGate(gateway, { local: () => response, forward: () => response });

  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- partial fake
  expect((await handle({ method: "GET", path: "/kv/features" } as HttpRequest)).status).toBe(status);
});

test("replaces etcd's cluster ID with the gateway's", async () => {
  const response: HttpResponse = {
    status: 200,
    headers: [
      ["X-Etcd-Cluster-Id", "7e27652122e8b2ae"],
      ["X-Etcd-Index", "4"],
    ],
    body: "{}",
  };
  const handle = withClusterId(() => response, "442db39c6ef95bd8");

  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the request is not read
  const { headers, body } = await handle({} as HttpRequest);

  expect(body).toBe("{}");
  expect(headers).toStrictEqual([
    ["X-Etcd-Cluster-Id", "442db39c6ef95bd8"],
    ["X-Etcd-Index", "4"],
  ]);
});
