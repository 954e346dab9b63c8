# The image of tidegate. It can take the place of Kong's image; see docs/start/install.md.
#
#     docker build -t tidegate --build-arg TIDEGATE_COMMIT=$(git rev-parse --short HEAD) .
#     docker run -p 8000:8000 -p 127.0.0.1:8001:8001 -e TIDEGATE_ADMIN_LISTEN=0.0.0.0:8001 -v tidegate:/data tidegate

FROM rust:1.100.1-bookworm AS build
WORKDIR /src
COPY . .
# Optional: the commit that `tidegate version` shows.
ARG TIDEGATE_COMMIT
# "yes": profile-guided optimization. The build takes two to three times as long.
ARG GUIDED=no
RUN if [ "$GUIDED" = yes ]; then \
        rustup component add llvm-tools \
        && apt-get update \
        && apt-get install -y --no-install-recommends curl nghttp2-client nginx-light; \
    elif [ "$GUIDED" != no ]; then \
        echo "GUIDED is '$GUIDED': use yes or no" >&2 && exit 1; \
    fi
# With these caches a repeated build compiles only what has changed.
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/target \
    if [ "$GUIDED" = yes ]; then \
        packaging/guided/build.sh && cp target/guided/tidegate /tidegate; \
    else \
        cargo build --profile dist --locked --bin tidegate && cp target/dist/tidegate /tidegate; \
    fi

FROM debian:bookworm-slim
# One user with two names. 1000 is the id with which Kong's Helm chart runs its containers.
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates \
    && rm -rf /var/lib/apt/lists/* \
    && groupadd --gid 1000 kong \
    && groupadd --gid 1000 --non-unique tidegate \
    && useradd --uid 1000 --gid 1000 --no-create-home --home-dir /home/kong --shell /bin/sh kong \
    && useradd --uid 1000 --gid 1000 --non-unique --no-create-home --home-dir /data --shell /bin/sh tidegate
RUN --mount=type=bind,from=build,target=/build /build/src/packaging/image/lay-out.sh /build/tidegate /
# Not TIDEGATE_PREFIX, which would override the KONG_PREFIX of a compose file or a chart.
ENV KONG_PREFIX=/data
# Keeps the prefix writable in a container with a read-only root.
VOLUME /data
WORKDIR /data
# A number, because Kubernetes cannot verify that a name is not root.
USER 1000
# Proxy, proxy with TLS, Admin API, Admin API with TLS, status listener, cluster.
EXPOSE 8000 8443 8001 8444 8007 8005/udp
# As in Kong's image. SIGTERM drains the node, too.
STOPSIGNAL SIGQUIT
HEALTHCHECK --interval=10s --timeout=10s --retries=10 CMD ["/docker-entrypoint.sh", "kong", "health"]
ENTRYPOINT ["/docker-entrypoint.sh"]
CMD ["kong", "docker-start"]
