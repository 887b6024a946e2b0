import { expect, test } from "vitest";
import { ownershipOf } from "./ownership.ts";

const UUID = "0b0e3f8c-5d3a-4f6e-9c1b-7a2d4e6f8a90";
const INDEX = "42".padStart(20, "0");

test.each([
  [`/job/${INDEX}`, `${UUID}/host:1`, true, "lock"],
  [`/q/claims/${INDEX}`, UUID, true, "claim"],
  ["/users/42", `${UUID}/avatar.png`, false, null],
  ["/sessions/42", `${UUID}/alice`, true, null],
  [`/uploads/${INDEX}`, `${UUID}/photo.png`, false, null],
  [`/tokens/${INDEX}`, UUID, true, null],
])("classifies %s with the value %s", (key, value, expires, ownership) => {
  expect(ownershipOf(key, value, expires)).toBe(ownership);
});
