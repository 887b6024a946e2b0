import { expect, test } from "vitest";
import { bodyOf, fakeRequest } from "../../../test/support/http/fake-request.ts";
import { checkedHandler } from "../../../test/support/http/leak-check.ts";
import { MemoryServer } from "../../../test/support/http/memory-server.ts";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";

async function sendToGateway(line: string): Promise<unknown> {
  const [method = "", path = ""] = line.split(" ");
  const handler = checkedHandler(new MemoryServer(() => 0n), { logger: silentLogger });
  return JSON.parse(await bodyOf(await handler(fakeRequest(method, path))));
}

test("a gateway reports level 0 and only the features that it serves", async () => {
  expect(await sendToGateway("GET /kv/features")).toEqual({
    level: 0,
    features: ["watch", "list", "txn", "raw", "targets", "history", "hidden", "unclaimed", "txn-write"],
  });
});

test.each([
  "PUT /kv/level",
  "POST /kv/leases",
  "GET /kv/backup",
  "GET /kv/top",
  "GET /kv/quotas",
  "GET /kv/files",
  "POST /kv/auth/rotate-key",
])("a gateway rejects %s with error 605", async (line) => {
  expect(await sendToGateway(line)).toMatchObject({ errorCode: 605, cause: line });
});

test("a gateway looks a lease up in etcd", async () => {
  expect(await sendToGateway("GET /kv/leases/0000000000000001")).toMatchObject({ errorCode: 601 });
});
