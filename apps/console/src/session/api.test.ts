import { afterEach, expect, test, vi } from "vitest";
import { setPassword } from "../access/users.ts";
import { deleteValue } from "../keys/writes.ts";
import type { StoredValue } from "../keys/value.ts";
import { executeImport } from "../transfer/transfer.ts";
import { messageOf, requestJson } from "./api.ts";

const VALUE: StoredValue = {
  key: "/a",
  text: "1",
  bytes: null,
  sizeBytes: 1,
  isJson: false,
  createdIndex: 7,
  modifiedIndex: 7,
  expiresAtMs: null,
  lease: null,
};

afterEach(() => void vi.unstubAllGlobals());

test.each([
  ["its page", new Response("<h1>Log in</h1>", { headers: { "Content-Type": "text/html; charset=utf-8" } })],
  ["the way to it", { type: "opaqueredirect", ok: false, status: 0, headers: new Headers() }],
])("a write fails when a proxy with an expired session responds with %s", async (_, response) => {
  const fetched = vi.fn(async () => response);
  vi.stubGlobal("location", { href: "http://127.0.0.1:1/ui/" });
  vi.stubGlobal("fetch", fetched);
  const step = { key: "/a", entry: { key: "/a", value: "1", ttl: null }, now: null };
  const done = vi.fn();

  for (const act of [
    () => deleteValue(VALUE),
    () => setPassword("web", "new"),
    () => executeImport([step], done, new AbortController().signal),
  ])
    await expect(act()).rejects.toThrow("the response did not come from kvd.");
  expect(done).not.toHaveBeenCalled();
  expect(fetched).toHaveBeenCalledWith(expect.anything(), expect.objectContaining({ redirect: "manual" }));
});

test("does not display a proxy's HTML error page", async () => {
  const headers = { "Content-Type": "text/html" };
  vi.stubGlobal("location", { href: "http://127.0.0.1:1/ui/" });
  vi.stubGlobal("fetch", async () => new Response("<html>502 Bad Gateway</html>", { status: 502, headers }));

  expect(await requestJson("/ui/api/cluster").catch(messageOf)).toMatch(/^[^<]* status 502 [^<]*$/);
});

test("reports the reason of a rejection instead of a raft error", async () => {
  const body = { errorCode: 300, message: "Raft Internal Error", cause: "quota of /a exceeded" };
  vi.stubGlobal("location", { href: "http://127.0.0.1:1/ui/" });
  vi.stubGlobal("fetch", async () =>
    Response.json(body, { status: 500, headers: { "X-Kv-Rejected": "quota" } }),
  );

  expect(await requestJson("/v2/keys/a/b").catch(messageOf)).toMatch(
    /^Request rejected \(quota\): quota of \/a exceeded\.$/,
  );
});

test.each([
  [{ method: "PUT" }, "Timed out; the write may still be applied."],
  [{}, "Timed out."],
] as const)("says what a timeout means for a request with %j", async (options, message) => {
  const body = { errorCode: 300, message: "Raft Internal Error", cause: "timed out" };
  vi.stubGlobal("location", { href: "http://127.0.0.1:1/ui/" });
  vi.stubGlobal("fetch", async () => Response.json(body, { status: 500 }));

  expect(await requestJson("/v2/keys/a", options).catch(messageOf)).toBe(message);
});
