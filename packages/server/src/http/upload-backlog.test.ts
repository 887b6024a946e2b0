import { expect, test } from "vitest";
import { uploadBacklog } from "../../../http/src/memory/upload-budget.ts";
import { withAuditLog } from "./call/audit-log.ts";
import { TestApi } from "../../test/support/http/api.ts";
import { fakeRequest, headerOf } from "../../test/support/http/fake-request.ts";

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
