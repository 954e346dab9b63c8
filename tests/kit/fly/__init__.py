"""A look-alike of Fly.io in network namespaces, which deploys fly.toml and the Dockerfile."""
