import { expect, test } from "vitest";
import { configFrom } from "../config/config.ts";
import { FlagSet } from "../config/flag-set.ts";
import { clientHosts, peerHosts } from "./own-hosts.ts";

const NAMES = [
  "client.example",
  "peer.example",
  "initial.example",
  "updated.example",
  "alias.example",
  "evil.example",
];
const PEER_NAMES = ["peer.example", "initial.example", "updated.example"];

test.each([
  ["", ["client.example"], PEER_NAMES],
  ["Alias.example", ["client.example", "alias.example"], [...PEER_NAMES, "alias.example"]],
  ["*", NAMES, PEER_NAMES],
])("with the whitelist %j, clients may use %j and peers %j", (whitelist, ofClients, ofPeers) => {
  const flags = new FlagSet();
  flags.parse([
    `--host-whitelist=${whitelist}`,
    "--advertise-client-urls=http://Client.example:2379",
    "--initial-advertise-peer-urls=http://peer.example:2380",
    "--initial-cluster=default=http://initial.example:2380",
  ]);
  const config = configFrom(flags);

  expect(NAMES.filter(clientHosts(config))).toEqual(ofClients);
  expect(NAMES.filter(peerHosts(config, () => ["http://updated.example:2380"]))).toEqual(ofPeers);
});
