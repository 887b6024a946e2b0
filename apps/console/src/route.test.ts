import { expect, test } from "vitest";
import { linkTo, parseRoute } from "./route.ts";

test.each([
  ["#/keys/config/web", { page: "keys", key: "/config/web" }],
  ["#/changes", { page: "changes", key: "" }],
  ["#/keys/a%20b/%FF%2525/", { page: "keys", key: "/a b/\udcff%25" }],
  ["#/nothing/a", { page: "keys", key: "" }],
  ["", { page: "keys", key: "" }],
] as const)("parses the fragment %s", (fragment, place) => {
  expect(parseRoute(fragment)).toEqual(place);
  expect(parseRoute(linkTo(place.page, place.key))).toEqual(place);
});
