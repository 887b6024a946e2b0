import { OverloadedError } from "@kv/http/internal/runtime";
import { expect, test, vi } from "vitest";
import { uploadBacklog } from "../../../http/src/memory/upload-budget.ts";
import { rejection } from "../errors/rejection.ts";
import { withAuditLog } from "./call/audit-log.ts";
import { clientHandler } from "./client-handler.ts";
import { TestApi } from "../../test/support/http/api.ts";
import { fakeProcess } from "../../test/support/http/fake-process.ts";
import { bodyOf, fakeRequest, headerOf } from "../../test/support/http/fake-request.ts";
import { startedServer } from "../../test/support/http/started-server.ts";
import { rememberingLogger } from "../../test/support/server.ts";

test.each(["/v2/keys/a", "/kv/raw/a"])(
  "a full backlog rejects only its owner's larger PUTs of %s",
  async (url) => {
    await using api = await TestApi.start();
    const records: unknown[] = [];
    const handler = withAuditLog(api.handler, { write: (line) => records.push(JSON.parse(line)) });
    const put = async (address: string, sizeBytes: number): Promise<string | undefined> => {
      const options = {
        body: "value=".padEnd(sizeBytes, "x"),
        // Authentication is disabled, so this name is not verified and must not count.
        headers: { "content-length": String(sizeBytes), authorization: `Basic ${btoa("ann:pw")}` },
      };
      return headerOf(
        await handler({ ...fakeRequest("PUT", url, options), remote: { address } }),
        "X-Kv-Rejected",
      );
    };
    let heldBytes = 0;
    for (; uploadBacklog.allows("127.0.0.2", 60_000); heldBytes += 60_000)
      uploadBacklog.add("127.0.0.2", 60_000);
    using _ = { [Symbol.dispose]: () => uploadBacklog.add("127.0.0.2", -heldBytes) };
    const { total } = uploadBacklog;

    expect(await put("127.0.0.2", 60_000)).toBe("overloaded");
    await put("127.0.0.2", 100);
    await put("127.0.0.3", 60_000);

    expect(records).toMatchObject([
      { outcome: "failed", reason: "overloaded" },
      { outcome: "ok" },
      { outcome: "ok" },
    ]);
    expect(uploadBacklog.total).toBe(total);
  },
);

test.each([
  ["PUT", "/v2/keys/a"],
  ["DELETE", "/v2/keys/a"],
  ["PUT", "/kv/raw/a"],
  ["POST", "/v3/kv/put"],
  ["PUT", "/v2/auth/roles/a"],
  ["DELETE", "/v2/auth/roles/a"],
  ["POST", "/v2/members"],
  ["DELETE", "/v2/members/1"],
  ["PUT", "/config/local/log"],
])("%s %s treats an engine's overload error as a rejection", async (method, url) => {
  const lines: string[] = [];
  await using server = await startedServer(3);
  const handler = clientHandler(server, { logger: rememberingLogger(lines), process: fakeProcess() });
  const send = async (error: Error) => {
    const fail = vi.fn<() => Promise<never>>(() => Promise.reject(error));
    const type = url.startsWith("/v2/keys") ? "application/x-www-form-urlencoded" : "application/json";
    const response = await handler({
      ...fakeRequest(method, url, { headers: { "content-length": "10", "content-type": type } }),
      body: fail,
      latin1: fail,
      chunks: { [Symbol.asyncIterator]: () => ({ next: fail }) },
    });
    expect(fail).toHaveBeenCalledOnce();
    return { status: response.status, headers: response.headers, body: await bodyOf(response) };
  };

  expect(await send(new OverloadedError("busy"))).toStrictEqual(await send(rejection("overloaded", "busy")));
  expect(lines).toStrictEqual([]);
});
