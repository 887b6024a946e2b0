import { expect, test } from "vitest";
import { ownershipOf } from "./ownership.ts";

const UUID = "0b0e3f8c-5d3a-4f6e-9c1b-7a2d4e6f8a90";
const INDEX = "42".padStart(20, "0");

test.each([
  [`/job/${INDEX}`, `${UUID}/host:1`, 60, "lock"],
  [`/q/claims/${INDEX}`, UUID, 60, "claim"],
  ["/users/42", `${UUID}/avatar.png`, null, null],
  ["/sessions/42", `${UUID}/alice`, 60, null],
  [`/uploads/${INDEX}`, `${UUID}/photo.png`, null, null],
  [`/tokens/${INDEX}`, UUID, 60, null],
  ["/job/1f", "", { lease: "000000000000001f" }, "lock"],
  ["/job/-1", "", { lease: "ffffffffffffffff" }, "lock"],
  ["/job/1f", "", { lease: "000000000000002f" }, null],
  ["/job/1f", "", 60, null],
])("classifies %s with the value %s", (key, value, expiry, ownership) => {
  expect(ownershipOf(key, value, expiry)).toBe(ownership);
});
