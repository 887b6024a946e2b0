packages:
  - packages/*
  - apps/*
  - docs/api

# Accept any installed pnpm 12 or later. The pin in package.json is for turbo and the bootstrap script.
pmOnFail: ignore

# No dependency may run install scripts.
allowBuilds: {}

# Versions of the dependencies that several packages share.
catalog:
  "@node-rs/bcrypt": 2.0.0
  undici: 8.12.4
  zod: 4.6.7
