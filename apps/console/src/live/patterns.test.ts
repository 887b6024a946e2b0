// Tests how read patterns map to directories.

import { afterEach, expect, test } from "vitest";
import { namesInPatterns } from "../keys/directories.ts";
import { me } from "../session/me.ts";
import { readableDirectories } from "./patterns.ts";

afterEach(() => {
  me.value = null;
});

test.each([
  [["/web/*"], ["/web"], ["web/"]],
  [["/web*"], ["/web"], ["web/"]],
  [["/web*", "/web/*", "/web/a/*"], ["/web"], ["web/"]],
  [["/web*", "/color"], ["/web"], ["web/", "color"]],
  [["/*"], [""], []],
])("derives the visible directories from the patterns %j", (read, directories, names) => {
  me.value = {
    kind: "user",
    name: "bob",
    isRoot: false,
    write: [],
    isReadOnly: false,
    isGateway: false,
    index: 1,
    read,
  };

  expect([readableDirectories(read), namesInPatterns("")]).toEqual([directories, names]);
});
