/** Whether this process runs in the long tier. */
export const HAS_DEADLINE: boolean;

/** Returns the time until the deadline: 0 after it, and `Infinity` if there is none. */
export function remainingMs(): number;

/** Adds a count to the long tier's summary. A count of 0 fails the suite. Does nothing in other tiers. */
export function reportCoverage(count: number, unit: string, total?: number): void;
