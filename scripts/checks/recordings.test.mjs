// Checks that the recordings in conformance/ are unchanged.

import { hash } from "node:crypto";
import { globSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";

const FOLDER = join(import.meta.dirname, "../../conformance");
/** The READMEs and replay programs are maintained in this repository. */
const EDITABLE = /\.(md|mjs)$|^SHA256SUMS$/;

test("the recordings match their checksums", () => {
  const found = globSync("**", { cwd: FOLDER })
    .filter((file) => !EDITABLE.test(file) && statSync(join(FOLDER, file)).isFile())
    .map((file) => `${hash("sha256", readFileSync(join(FOLDER, file)))}  ${file}`);
  const recorded = readFileSync(join(FOLDER, "SHA256SUMS"), "utf8").trimEnd().split("\n");

  expect(found.toSorted()).toStrictEqual(recorded.toSorted());
});
