// Declares `dns`.

import type { Command } from "../cli/command.ts";

export const dns: Command = {
  name: "dns",
  usage: "DIR",
  summary: "serve registered services as DNS records",
  example: "kvctl dns /services --listen 127.0.0.1:8600",
  flags: [
    { name: "listen", kind: "text", help: "IP:PORT for UDP and TCP (default: 127.0.0.1:8600)" },
    { name: "domain", kind: "text", help: "domain of the services' names (default: kv.internal)" },
    { name: "ttl", kind: "duration", help: "how long resolvers may cache a record (default: 5s)" },
  ],
  run: async (call) => (await import("../dns/dns.ts")).runDns(call),
};
