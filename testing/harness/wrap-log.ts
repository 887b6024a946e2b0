// Makes a new cluster resemble one that has been in use: its change log has wrapped, and it has taken a snapshot.

import { once } from "node:events";
import http from "node:http";
import https from "node:https";
import { text as textOf } from "node:stream/consumers";

/** The settings with which the writes of `wrapLog` are enough. */
export const SMALL_LOG = { "watch-history-bytes": 4 * 1024 * 1024, "snapshot-count": 50 } as const;

/** Creates and deletes keys under `/noise/`, as locks do, until the member has lost every earlier revision. */
export async function wrapLog(url: string, tls?: https.RequestOptions): Promise<void> {
  const post = async (path: string, message: object): Promise<string> => {
    const request = (tls ? https : http).request(`${url}/v3/kv/${path}`, { method: "POST", ...tls });
    const [response] = await once(request.end(JSON.stringify(message)), "response");
    const text = await textOf(response);
    if (!/"header"|compacted/.test(text)) throw new Error(`cannot wrap the change log: ${text}`);
    return text;
  };
  const all = { key: btoa("/noise/"), range_end: btoa("/noise0") };
  const { revision } = JSON.parse(await post("range", all)).header;
  for (
    let round = 0;
    round % 30 > 0 || !(await post("range", { ...all, revision })).includes("compacted");
    round++
  ) {
    const keys = Array.from({ length: 100 }, (_, at) => btoa(`/noise/${revision}-${round}/${at}`));
    await post("txn", { success: keys.map((key) => ({ request_put: { key, value: "x".repeat(600) } })) });
    await post("deleterange", all);
  }
}
