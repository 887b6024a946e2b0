// Property tests draw the same inputs each time, so that a change is judged by the change. KV_SEED draws others.

import process from "node:process";
import { configureGlobal } from "fast-check";

configureGlobal({ seed: Number(process.env.KV_SEED ?? 20_261_223) });
