packages:
  - packages/*
  - apps/*
  - docs/api
  - testing

# Accept any installed pnpm 12 or later. The pin in package.json is for turbo and the bootstrap script.
# Without this setting, pnpm would query the registry on every command.
pmOnFail: ignore

# No dependency may run install scripts.
allowBuilds:
  protobufjs: false

# Versions of the dependencies that several packages share.
catalog:
  "@node-rs/bcrypt": 2.0.0
  undici: 8.14.1
  zod: 4.7.4
