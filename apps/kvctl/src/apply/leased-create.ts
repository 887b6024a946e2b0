// Creates a leased key through the v3 API, which accepts larger values than a transaction of the /kv/ API.

import { textToBytes } from "@kv/store";
import { keyOfPath } from "@kv/store/internal";
import { hasMoves } from "../tree/moved-key.ts";
import type { Target } from "./live-keys.ts";
import type { Change } from "./plan.ts";

/** Returns false if the key exists, or null if the change is not one that the v3 API can make. */
export async function createLeased(
  target: Target,
  { key: path, before, after }: Change,
): Promise<boolean | null> {
  const name = keyOfPath(target.root + path);
  if (before !== null || after?.lease === undefined || name === null || !(await hasMoves(target)))
    return null;
  const [key, value] = [name, after.value ?? ""].map((text) =>
    Buffer.from(textToBytes(text)).toString("base64"),
  );
  const lease = String(BigInt.asIntN(64, BigInt(`0x${after.lease}`)));
  const json = {
    compare: [{ key, target: "CREATE", create_revision: 0 }],
    success: [{ request_put: { key, value, lease } }],
  };
  // The request can still exceed the size limit, and the lease can have ended.
  const options = { json, accept: [400, 404], signal: target.signal };
  const response: object = Object(await target.client.request("POST", "/v3/kv/txn", options));
  return "header" in response ? "succeeded" in response : null;
}
