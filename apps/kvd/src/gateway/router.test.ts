import type { Api, Gateway } from "@kv/gateway";
import type { HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { expect, test } from "vitest";
import { throughGate, withClusterId } from "./router.ts";

test.each(["/v2/keys", "/kv/raw"])(
  "drops a held write to %s if its client has disconnected",
  async (route) => {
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
    const responses = [put(`${route}/abandoned`, client), put(`${route}/waits`, new AbortController())];

    client.abort();
    opened.resolve("v3");

    expect((await Promise.all(responses)).map(({ status }) => status)).toEqual([500, 200]);
    expect(written).toEqual([`${route}/waits`]);
    expect(enteredCount).toBe(0);
  },
);

test.each([
  ["v2", "/kv/features", 404],
  ["v2", "/v1/kv/a", 503],
  ["v2", "/ui/api/me", 503],
  ["v3", "/kv/features", 200],
])("while the keys are in %s, %s returns %i", async (api, path, status) => {
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- partial fake
  const gateway = { gate: { api }, readiness: { isReady: true } } as unknown as Gateway;
  const response: HttpResponse = { status: 200, headers: [], body: null };
  const handle = throughGate(gateway, { local: () => response, forward: () => response });

  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- partial fake
  const received = await handle({ method: "GET", path } as HttpRequest);

  const reason: unknown = expect.stringContaining("once they are migrated");
  expect(received).toMatchObject({ status, body: api === "v2" ? reason : null });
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
