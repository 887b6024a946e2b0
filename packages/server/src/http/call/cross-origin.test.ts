// Sends requests with a user's client certificate to every API, over HTTP/2.

import { expect, test } from "vitest";
import { call, listen } from "../../../../http/test/support/grpc-listener.ts";
import { checkedHandler } from "../../../test/support/http/leak-check.ts";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";
import { V3Client } from "../../../test/support/http/v3-client.ts";

const KEY = "/alice/a";
const RANGE = Buffer.from([0, 0, 0, 0, KEY.length + 2, 0x0a, KEY.length, ...Buffer.from(KEY)]);

const READS = [
  ["GET", `/v2/keys${KEY}`, ""],
  ["GET", `/kv/raw${KEY}`, ""],
  ["GET", `/v1/kv${KEY}`, ""],
  ["GET", "/ui/api/instances?key=/alice", ""],
  ["POST", "/v3/kv/range", JSON.stringify({ key: btoa(KEY) })],
  ["POST", "/etcdserverpb.KV/Range", RANGE],
] as const;

test.for([false, true])(
  "no API logs in a cross-origin request (replaces etcd 3: %s)",
  async (replacesEtcd3) => {
    const { v3, alice } = await V3Client.withUsers();
    await v3.post("/kv/put", { key: KEY, value: "v" }, alice);
    const handler = checkedHandler(v3.api.server, {
      logger: silentLogger,
      clientCertUser: true,
      origins: ["*"],
      certificateRules: { isExplicit: true, replacesEtcd3, enablesV2: false },
      consulApi: true,
      console: { isReadOnly: false, load: async () => ({ build: "test", files: new Map() }) },
    });
    const verified = {
      isSecure: { value: true },
      remote: { value: { address: "127.0.0.1", commonName: "alice" } },
    };
    const session = (await listen((request) => handler(Object.defineProperties(request, verified)))).dial();

    for (const [method, path, body] of READS) {
      const isServed = async (headers: object): Promise<boolean> => {
        const type = body === RANGE ? "application/grpc" : "application/json";
        const { stream, result } = call(session, path, {
          ":method": method,
          "content-type": type,
          ...headers,
        });
        if (method === "POST") stream.end(body);
        const { fields } = await result();
        return fields[":status"] === 200 && (fields["grpc-status"] ?? "0") === "0";
      };
      expect(await isServed({ ":authority": "kv", origin: "https://kv" }), path).toBe(true);
      expect(await isServed({ ":authority": "kv", origin: "https://other.example" }), path).toBe(false);
      expect(await isServed({ "sec-fetch-site": "cross-site" }), path).toBe(false);
    }
  },
);
