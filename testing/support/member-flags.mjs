// The flags of a kvd member that a script starts. Runs on Node 18 or later.

/** Returns the flags of a new single-member cluster, or of a member that joins `cluster` if it is given. */
export function memberFlags({ name, dataDir, clientUrl, peerUrl, cluster }) {
  return [
    `--name=${name}`,
    `--data-dir=${dataDir}`,
    `--listen-client-urls=${clientUrl}`,
    `--advertise-client-urls=${clientUrl}`,
    `--listen-peer-urls=${peerUrl}`,
    `--initial-advertise-peer-urls=${peerUrl}`,
    `--initial-cluster=${cluster ?? `${name}=${peerUrl}`}`,
    `--initial-cluster-state=${cluster === undefined ? "new" : "existing"}`,
  ];
}
