// Errors in which the differential test has found a difference from etcd 3.5.

import { expect, onTestFinished, test } from "vitest";
import { checkedHandler } from "../../../test/support/http/leak-check.ts";
import { listen, message, unary } from "../../../../http/test/support/grpc-listener.ts";
import { bodyOf, fakeRequest } from "../../../test/support/http/fake-request.ts";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";
import { startedServer } from "../../../test/support/http/started-server.ts";
import { GRPC_FORMAT } from "./formats/grpc-format.ts";

async function newHandler() {
  const server = await startedServer(3);
  onTestFinished(() => server.close());
  return checkedHandler(server, { logger: silentLogger });
}

test("reports a missing lease before a missing key in Put, but after it in Txn", async () => {
  const handler = await newHandler();
  const errorOf = async (path: string, body: object) =>
    JSON.parse(await bodyOf(await handler(fakeRequest("POST", path, { body: JSON.stringify(body) }))))
      .message;
  const put = { key: "YQ==", lease: 7, ignore_value: true };

  expect(await errorOf("/v3/kv/put", put)).toBe("etcdserver: requested lease not found");
  expect(await errorOf("/v3/kv/txn", { success: [{ request_put: put }] })).toBe("etcdserver: key not found");
  await errorOf("/v3/lease/grant", { ID: 7, TTL: 600 });
  expect(await errorOf("/v3/kv/put", put)).toBe("etcdserver: key not found");
});

test.each(["KV/Put", "Lease/LeaseKeepAlive"])(
  "reports the size of an oversized message to %s",
  async (method) => {
    const { dial } = await listen(await newHandler());

    const { status, fields } = await unary(dial(), `/etcdserverpb.${method}`, message(2_200_000));

    expect(status).toBe("8");
    expect(decodeURIComponent(String(fields["grpc-message"]))).toBe(
      "grpc: received message larger than max (2200000 vs. 2097152)",
    );
  },
);

test("takes the first of two metadata fields with the same name", () => {
  const request = fakeRequest("POST", "/", { headers: { token: "a.1.b, a.1.b" } });

  expect(GRPC_FORMAT.metadata(request, "token")).toBe("a.1.b");
});
