export const ETCD3_RECORDINGS: readonly string[];
export const RECORDED_PEER_URLS: readonly [string, string, string];
export function unpackRecording(name: string, directory: string): [string, string, string];
