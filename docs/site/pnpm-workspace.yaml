# A workspace of its own, so that installing kv does not download the site generator.
pmOnFail: ignore

# No dependency may run install scripts.
allowBuilds:
  esbuild: false
