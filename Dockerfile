# docker build --build-arg SYNOD_COMMIT="$(git rev-parse --short HEAD)" -t synod:0.5.0 .
FROM rust:1.100-bookworm AS build
WORKDIR /source
COPY . .
RUN cargo run --locked -p xtask -- licenses target/licenses
# For `synod --version`. The build context has no git history.
ARG SYNOD_COMMIT
RUN cargo build --locked --release -p synod && strip target/release/synod

# docker build --target minio -t synod-minio:0.5.0 .
# It takes the place of MinIO's image, so it runs as root and has what health checks call.
FROM debian:bookworm-slim AS minio
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates curl \
    && rm -rf /var/lib/apt/lists/* && ln -s /usr/local/bin/synod /usr/bin/minio
COPY --from=build /source/target/licenses /usr/share/doc/synod/
COPY --from=build /source/target/release/synod /usr/local/bin/
COPY packaging/mc-ready /usr/bin/mc
VOLUME /data
EXPOSE 9000
ENTRYPOINT ["minio"]
CMD ["server", "/data"]

FROM debian:bookworm-slim
# For S3, webhooks and health checks over HTTPS.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /usr/share/doc/ca-certificates/copyright /usr/share/doc/ca-certificates/
COPY --from=build /source/target/licenses /usr/share/doc/synod/
COPY --from=build /source/target/release/synod /usr/local/bin/
# For `server --config /etc/synod/development.toml`, which opens every protocol without TLS.
COPY --chown=10001:10001 packaging/development.toml /etc/synod/
RUN install -d -o 10001 -g 10001 -m 0700 /var/lib/synod
# A number, so that Kubernetes can verify that it is not root.
USER 10001:10001
WORKDIR /var/lib/synod
VOLUME /var/lib/synod
EXPOSE 2379 2380 2381
# A variable, so that the health check keeps working when the command is replaced.
ENV SYNOD_LISTEN_METRICS=http://0.0.0.0:2381
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s \
    CMD ["synod", "health", "--endpoints=http://127.0.0.1:2381"]
ENTRYPOINT ["synod"]
CMD ["server", "--data=/var/lib/synod", "--listen-client=0.0.0.0:2379", "--auto-tls", \
    "--advertise-client=https://{hostname}:2379", \
    "--keep-history=24h", "--jobs=false"]
