import { expect, test } from "vitest";
import { omitUnreleasedInternals } from "./internal-members.mjs";

const CODE = `// @public
export class Store {
    // @internal
    compact(options: {
        readonly plan: Plan;
    }): void;
    get(key: Key): string;
    // @internal (undocumented)
    get size(): number;
    set size(value: number);
}

type Key = string;

interface Plan {
    readonly steps: Step[];
}

type Step = Plan | null;
`;

const PUBLIC = `// @public
export class Store {
    get(key: Key): string;
}

type Key = string;`;

test("omits unreleased internal members and the types that only they use", () => {
  expect(omitUnreleasedInternals(CODE, [PUBLIC])).toBe(PUBLIC);
});

test("keeps an internal member that any release lists", () => {
  const releases = ["compact(): void;", "readonly size: number;"].map(
    (member) => `export class Store {\n    ${member}\n}\n`,
  );
  expect(omitUnreleasedInternals(CODE, releases)).toBe(CODE);
});

test("does not mistake another declaration's member for a released one", () => {
  expect(omitUnreleasedInternals(CODE, ["export class Log {\n    compact(): void;\n}\n"])).toBe(PUBLIC);
});
