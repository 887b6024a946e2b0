/** A deliberate bug, expressed as edits to the sources. */
export interface Mutation {
  /** The mutation's number. Rows 1 to 58 are described in raft-tests.md. */
  readonly row: number;
  /** Each edit names a file under src, text that must occur there exactly once, and its replacement. */
  readonly edits: readonly (readonly [file: string, find: string, replace: string])[];
  /** Test files under src, without `.test.ts`. At least one of their tests must fail. */
  readonly tests: readonly string[];
}
