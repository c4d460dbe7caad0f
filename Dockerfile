# Builds the image from source. deploy/compose/README.md describes it and its build arguments.
# It works without BuildKit, because Compose uses the legacy builder wherever the plugin buildx is missing.
ARG RUST_IMAGE=rust:1.100.1-slim-trixie

FROM ${RUST_IMAGE} AS build
WORKDIR /source

# On x86-64, .ci/setup downloads the prebuilt RocksDB: with curl from this URL, or else with Maven from Maven Central.
ARG MAVEN_REPOSITORY=
COPY .ci/env .ci/setup .ci/
COPY testing/requirements.txt testing/
COPY .python-version Cargo.toml Cargo.lock ./
RUN if [ -z "$MAVEN_REPOSITORY" ] && [ "$(uname -m)" = x86_64 ]; then .ci/setup packages maven; fi \
    && .ci/setup \
    && .ci/setup kafka

ARG FEATURES=kafka
COPY . .
RUN CARGO_TARGET_DIR=/tmp/target CCACHE_DISABLE=1 \
    make install BIN=/opt/tributary/bin CARGO_FLAGS=--locked FEATURES="$FEATURES" \
    && rm -r /tmp/target

# Like the image of a release, this one has only the binary, the libraries that it loads, and the public CAs.
RUN set -e; \
    for file in /opt/tributary/bin/tributary $(ldd /opt/tributary/bin/tributary | grep -o '/[^ ]*'); do \
        install -D "$file" "/image$file"; \
    done; \
    install -D -m 644 LICENSE /image/opt/tributary/LICENSE; \
    mkdir -p /image/etc/ssl/certs /empty; \
    awk 1 /usr/share/ca-certificates/mozilla/*.crt >/image/etc/ssl/certs/ca-certificates.crt; \
    echo 'tributary:x:65532:65532::/var/lib/tributary:/nonexistent' >/image/etc/passwd; \
    echo 'tributary:x:65532:' >/image/etc/group; \
    echo 'hosts: files dns' >/image/etc/nsswitch.conf

# A test compares these settings with those in deploy/dist/pack.
FROM scratch
COPY --from=build /image /
COPY --from=build --chown=65532:65532 /empty /var/lib/tributary
COPY --from=build --chown=65532:65532 /empty /run/tributary
USER 65532:65532
ENV PATH=/opt/tributary/bin SSL_CERT_FILE=/etc/ssl/certs/ca-certificates.crt
WORKDIR /var/lib/tributary
VOLUME /var/lib/tributary
EXPOSE 4317 4318 7443/udp 7444 9090 13133
HEALTHCHECK --interval=10s --start-period=60s CMD ["tributary", "health"]
LABEL org.opencontainers.image.title=Tributary org.opencontainers.image.licenses=Apache-2.0
ENTRYPOINT ["tributary"]
CMD ["--help"]
