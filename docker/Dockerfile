# A drop-in replacement for the official zookeeper image, with the same variables (ZOO_MY_ID, ZOO_SERVERS, ZOO_CFG_EXTRA, ...),
# directories (/conf, /data, /datalog, /logs), ports and command. See docs/deploy/container.md. Build it from the repository root:
#   docker build -f docker/Dockerfile -t oxkeeper .
#
# Build arguments:
#   BUILD_IMAGE    Image that compiles the binary. It needs Rust, a C compiler, and make and Perl for OpenSSL.
#   RUNTIME_IMAGE  Base image. It needs apt-get, and a libc at least as new as that of BUILD_IMAGE.
#   BINARY         `source` compiles the binary; `prebuilt` uses target/release/oxkeeper. With Buildah 1.28, always pass it.
#   PROFILE        Cargo profile. `quick` builds in half the time but produces a slower binary.
ARG BUILD_IMAGE=docker.io/library/rust:1.100-bookworm
ARG RUNTIME_IMAGE=docker.io/library/debian:bookworm-slim
ARG BINARY=source

FROM ${BUILD_IMAGE} AS build-source
ARG OXKEEPER_REVISION=unknown
ARG PROFILE=production
WORKDIR /source
COPY . .
RUN OXKEEPER_REVISION=${OXKEEPER_REVISION} cargo build --profile ${PROFILE} --locked --features vendored-openssl --bin oxkeeper \
 && strip --strip-debug -o /oxkeeper target/${PROFILE}/oxkeeper

FROM ${RUNTIME_IMAGE} AS build-prebuilt
COPY target/release/oxkeeper /oxkeeper

FROM build-${BINARY} AS build

FROM ${RUNTIME_IMAGE}
LABEL org.opencontainers.image.title="Oxkeeper" \
      org.opencontainers.image.description="A drop-in replacement for the Apache ZooKeeper server" \
      org.opencontainers.image.licenses="Apache-2.0"
# Existing probes use these tools, because the official image has them. curl brings the OpenSSL 3 that a prebuilt binary may need.
RUN apt-get update -q && apt-get install -y -q --no-install-recommends curl netcat-openbsd wget && rm -rf /var/lib/apt/lists/* /var/cache/apt/*
ENV ZOO_CONF_DIR=/conf \
    ZOO_DATA_DIR=/data \
    ZOO_DATA_LOG_DIR=/datalog \
    ZOO_LOG_DIR=/logs \
    ZOOCFGDIR=/conf \
    PATH=/oxkeeper/bin:$PATH
COPY --from=build /oxkeeper /oxkeeper/bin/oxkeeper
COPY scripts/zk*.sh docker/entrypoint.sh docker/bitnami.sh docker/healthcheck.sh docker/java /oxkeeper/bin/
COPY conf/zoo_sample.cfg LICENSE THIRD-PARTY-NOTICES /oxkeeper/
# The uid and gid match the official image, so existing volumes need no chown. The directories are also writable by group 0,
# because OpenShift runs containers with an arbitrary uid in that group. A new volume inherits the mode.
RUN chmod 755 /oxkeeper/bin/* \
 && ln -s /oxkeeper/bin/entrypoint.sh /docker-entrypoint.sh \
 && echo "zookeeper:x:1000:" >>/etc/group \
 && echo "zookeeper:x:1000:1000::/data:/usr/sbin/nologin" >>/etc/passwd \
 && mkdir -p "$ZOO_CONF_DIR" "$ZOO_DATA_DIR" "$ZOO_DATA_LOG_DIR" "$ZOO_LOG_DIR" \
 && chown 1000:0 "$ZOO_CONF_DIR" "$ZOO_DATA_DIR" "$ZOO_DATA_LOG_DIR" "$ZOO_LOG_DIR" \
 && chmod 775 "$ZOO_CONF_DIR" "$ZOO_LOG_DIR" \
 && chmod 770 "$ZOO_DATA_DIR" "$ZOO_DATA_LOG_DIR"
# The entrypoint starts as root, chowns the volumes to the user zookeeper and drops privileges. `--user 1000` avoids root entirely.
WORKDIR /oxkeeper
VOLUME ["/data", "/datalog", "/logs"]
# Client, quorum, election and admin server ports.
EXPOSE 2181 2888 3888 8080
# Check liveness, not quorum: Docker Swarm resolves only healthy containers, so waiting for a quorum would deadlock.
HEALTHCHECK --interval=10s --timeout=6s --start-period=20s --retries=3 CMD ["healthcheck.sh", "alive"]
ENTRYPOINT ["entrypoint.sh"]
CMD ["zkServer.sh", "start-foreground"]
