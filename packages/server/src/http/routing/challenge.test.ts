import { expect, test } from "vitest";
import { headerOf } from "../../../test/support/http/fake-request.ts";
import { Fixture } from "../../../test/support/http/local-reads.ts";

test.each([
  ["/kv/raw/a", {}, true],
  ["/kv/list/a", { "sec-fetch-dest": "document" }, true],
  ["/kv/raw/a", { "sec-fetch-dest": "empty" }, false],
  ["/kv/raw/a", { "x-requested-with": "XMLHttpRequest" }, false],
  ["/kv/raw/a", { accept: "*/*; expose=etcd-headers" }, false],
  ["/kv/raw/a", { accept: "*/*; expose=etcd-headers; write-id=s+1+1+0" }, false],
  ["/v2/keys/a", {}, false],
])("a denied GET %s with %j has a challenge: %s", async (url, headers, isExpected) => {
  const fixture = new Fixture();
  fixture.allowGuests([]);

  const response = await fixture.get(url, { headers });

  expect(response.status).toBe(401);
  expect(headerOf(response, "WWW-Authenticate")?.startsWith("Basic ") ?? false).toBe(isExpected);
});
