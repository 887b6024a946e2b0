export function sampled(count: number): number;
