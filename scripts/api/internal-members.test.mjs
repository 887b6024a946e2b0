import { expect, test } from "vitest";
import { omitInternals } from "./internal-members.mjs";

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

test("omits internal members and the types that only they use", () => {
  expect(omitInternals(CODE)).toBe(PUBLIC);
});
