// The client does not import server code, so it has its own error table. The two must match.

import { ERROR_TABLE } from "@kv/client/internal";
import { ErrorCode, statusOf } from "@kv/store";
import { messageOf } from "@kv/store/internal";
import { expect, test } from "vitest";

test("the client and the store agree on error codes, statuses and messages", () => {
  const ofStore = Object.values(ErrorCode).map((errorCode) => ({
    errorCode,
    status: statusOf(errorCode),
    message: messageOf(errorCode),
  }));

  expect(ERROR_TABLE.toSorted((a, b) => a.errorCode - b.errorCode)).toStrictEqual(
    ofStore.toSorted((a, b) => a.errorCode - b.errorCode),
  );
});
