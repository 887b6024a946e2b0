export function sampled(count: number): number;
export function repetitions<T>(all: readonly T[]): T[];
