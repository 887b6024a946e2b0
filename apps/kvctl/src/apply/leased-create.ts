// Creates a leased key through the v3 API, which accepts larger values than a transaction of the /kv/ API.

import { textToBytes } from "@kv/store";
import { keyOfPath } from "@kv/store/internal";
import { hasMoves } from "../tree/moved-key.ts";
import { v3LeaseId } from "../tree/v3-lease-id.ts";
import type { Target } from "./live-keys.ts";
import type { Change } from "./plan.ts";

/** Returns the index of the write, or why there was none. */
export async function createLeased(
  target: Target,
  { key: path, before, after }: Change,
): Promise<number | "exists" | "impossible"> {
  const name = keyOfPath(target.root + path);
  if (before !== null || after?.lease === undefined || name === null || !(await hasMoves(target)))
    return "impossible";
  const [key, value] = [name, after.value ?? ""].map((text) =>
    Buffer.from(textToBytes(text)).toString("base64"),
  );
  const json = {
    compare: [{ key, target: "CREATE", create_revision: 0 }],
    success: [{ request_put: { key, value, lease: v3LeaseId(after.lease) } }],
  };
  // The request can still exceed the size limit, and the lease can have ended.
  const options = { json, accept: [400, 404], signal: target.signal };
  const { header, succeeded }: { header?: { revision: string }; succeeded?: boolean } = Object(
    await target.client.request("POST", "/v3/kv/txn", options),
  );
  if (header === undefined) return "impossible";
  return succeeded === true ? Number(header.revision) : "exists";
}
