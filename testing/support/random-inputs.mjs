// Fixes the seed of property tests so that runs are reproducible. Set KV_SEED to try other inputs.

import process from "node:process";
import { configureGlobal } from "fast-check";
import { sampled } from "./sampled.mjs";

configureGlobal({ seed: Number(process.env.KV_SEED ?? 20_261_223), numRuns: sampled(100) });
