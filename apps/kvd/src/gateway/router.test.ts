import type { Api, Gateway } from "@kv/gateway";
import type { HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { expect, test } from "vitest";
import { throughGate, withClusterId } from "./gateway-requests.ts";

test("a write that was held while keys were moved is not carried out when its client has gone", async () => {
  const opened = Promise.withResolvers<Api>();
  let insideCount = 0;
  const gate = {
    api: "v3",
    enter: () =>
      opened.promise.then((api) => {
        insideCount++;
        return api;
      }),
    leave: () => void insideCount--,
  };
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- what requests need of it
  const gateway = { gate, readiness: { isReady: true } } as unknown as Gateway;
  const written: string[] = [];
  const own = ({ path }: HttpRequest): HttpResponse => {
    written.push(path);
    return { status: 200, headers: [], body: null };
  };
  const handle = throughGate(gateway, { own, passOn: own });
  const put = async (path: string, { signal }: AbortController): Promise<HttpResponse> =>
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- what a gate reads of it
    handle({ method: "PUT", path, query: "", signal } as HttpRequest);
  const client = new AbortController();
  const answers = [put("/v2/keys/given-up", client), put("/v2/keys/waits", new AbortController())];

  client.abort();
  opened.resolve("v3");

  expect((await Promise.all(answers)).map(({ status }) => status)).toEqual([500, 200]);
  expect(written).toEqual(["/v2/keys/waits"]);
  expect(insideCount).toBe(0);
});

test("what etcd answers has the id of the gateway's own answers: clients fail when it changes", async () => {
  const answer: HttpResponse = {
    status: 200,
    headers: [
      ["X-Etcd-Cluster-Id", "7e27652122e8b2ae"],
      ["X-Etcd-Index", "4"],
    ],
    body: "{}",
  };
  const handle = withClusterId(() => answer, "442db39c6ef95bd8");

  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- nothing of it is read
  const { headers, body } = await handle({} as HttpRequest);

  expect(body).toBe("{}");
  expect(headers).toStrictEqual([
    ["X-Etcd-Cluster-Id", "442db39c6ef95bd8"],
    ["X-Etcd-Index", "4"],
  ]);
});
