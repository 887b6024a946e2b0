packages:
  - packages/*
  - apps/*
  - docs/api
  - testing

# Accept any installed pnpm 12 or later. The pin in package.json is for turbo and the bootstrap script.
pmOnFail: ignore

# No dependency may run install scripts.
allowBuilds:
  protobufjs: false

# Versions of the dependencies that several packages share.
catalog:
  "@node-rs/bcrypt": 2.0.0
  leven: 4.1.0
  # undici 8 does not load on Node.js 20. kvd bundles it with polyfills, which a library must not install.
  undici: 7.30.5
  zod: 4.6.7
