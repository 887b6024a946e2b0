// The Lock service.

import { HEADER, HEADER_ONLY, type WithHeader } from "../../../entries/v3/key-messages.ts";
import { message } from "../../../entries/v3/schema.ts";
import { GrpcStatus, V3Error } from "../../../errors/v3-error.ts";
import { Contenders, rethrowAsUnknown } from "./contenders.ts";
import { unary, type Method, type V3Deps } from "../method.ts";
import { transact } from "../transact.ts";

export function lockMethods(deps: V3Deps): Method[] {
  return [
    unary({
      name: "/v3lockpb.Lock/Lock",
      paths: ["/lock/lock"],
      access: "caller",
      request: message<{ name: string; lease: string | null }>({ name: [1, "bytes"], lease: [2, "lease"] }),
      response: message<WithHeader & { key: string }>({ ...HEADER, key: [2, "bytes"] }),
      async handle(call, { name, lease }) {
        const won = await new Contenders(call, name, deps).acquire(lease, null);
        if (won === null) throw new V3Error(GrpcStatus.Unknown, "mutex: session is expired");
        return { header: call.header(won.wonAt), key: won.own.key };
      },
    }),
    unary({
      name: "/v3lockpb.Lock/Unlock",
      paths: ["/lock/unlock"],
      access: "caller",
      request: message<{ key: string }>({ key: [1, "bytes"] }),
      response: HEADER_ONLY,
      async handle(call, { key }) {
        const success = [{ requestDeleteRange: { key, rangeEnd: "", prevKv: false } }];
        const txn = { compare: [], success, failure: [] };
        const { header } = await transact(call, txn, deps).catch(rethrowAsUnknown);
        return { header: call.header(header.revision) };
      },
    }),
  ];
}
