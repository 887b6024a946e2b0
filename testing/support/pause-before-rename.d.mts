export function pauseBeforeRename(pattern: RegExp): string;
