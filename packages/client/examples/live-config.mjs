// Live configuration: prints the current settings and each valid change. An invalid change is logged and ignored.
//
//   node live-config.mjs
//   kvctl set /config/api '{"logLevel":"debug"}'

import { Client, TypedKey } from "@kv/client";
import { z } from "zod";

const Config = z
  .strictObject({
    logLevel: z.enum(["debug", "info", "warn"]).default("info"),
    maxConnections: z.int().positive().default(100),
  })
  .prefault({}); // Use the defaults while the key does not exist.

const client = new Client({ endpoints: process.env.KV_ENDPOINTS?.split(",") });
const config = await new TypedKey(client, "/config/api", Config).live({
  onChange: (value) => console.log("changed:", value),
  onError: (error) => console.error(`keeping the previous settings: ${String(error)}`),
});

// Read `config.value` wherever you need a setting. It sends no request.
console.log("started:", config.value);

for (const name of ["SIGINT", "SIGTERM"]) process.once(name, () => void client.close());
