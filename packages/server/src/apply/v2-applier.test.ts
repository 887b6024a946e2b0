import { expect, test } from "vitest";
import { bytesToText } from "@kv/store";
import { Replica } from "../../test/support/applier.ts";
import { decodeRequest, encodeRequest } from "../entries/v2/request-codec.ts";
import { newRequest, type Request } from "../entries/v2/request.ts";
import { V2Applier } from "./v2-applier.ts";

const WRITES: Partial<Request>[] = [
  {},
  { prevExist: false, path: "/1/new" },
  { prevExist: true },
  { prevValue: "old" },
  { method: "POST", path: "/1/queue" },
];

test.each([0, 3, 4])(
  "at level %i, a large binary value has the same text in the store and the request",
  (level) => {
    const val = bytesToText(Buffer.alloc(70_000, Buffer.of(0xff, 0x61, 0xfe, 0xc3, 0xa9, 0x80)));
    for (const fields of WRITES) {
      const replica = new Replica();
      const { store, cluster } = replica;
      store.featureLevel = level;
      replica.apply({ method: "PUT", path: "/1/k", val: "old" });
      const request = decodeRequest(encodeRequest({ ...newRequest("PUT", "/1/k"), val, ...fields }))!;

      new V2Applier({ store, cluster }, { tick: () => {} }).apply(request, null);

      const { node } = store.get(request.path, { recursive: false, sorted: true });
      // Read the store first, because that can convert a value that it shares with the request.
      expect((node.nodes?.[0] ?? node).value === val).toBe(true);
      expect(request.val === val).toBe(true);
    }
  },
);
