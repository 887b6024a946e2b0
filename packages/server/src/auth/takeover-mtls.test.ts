import { expect, test } from "vitest";
import { newStore } from "../maintenance/etcd-snapshot.test.support.ts";
import { checkTakeoverMtls } from "./takeover-mtls.ts";
import { recordTakeover } from "./takeover-record.ts";

test("rejects a port without mTLS only in a cluster that took over etcd 3", () => {
  const [store, missing] = [newStore(), "--peer-client-cert-auth"];
  checkTakeoverMtls(store, { missingCertAuth: missing });
  recordTakeover(store, null);
  checkTakeoverMtls(store, {});
  expect(() => checkTakeoverMtls(store, { missingCertAuth: missing })).toThrow(
    expect.objectContaining({ fields: expect.objectContaining({ code: "takeover-mtls-required", missing }) }),
  );
});
