# The logdrive command. By default it runs a receiver on port 9092.
#   docker build -f examples/integrations/deployment/Dockerfile -t logdrive .
#   docker run -p 9092:9092 -v received:/var/lib/logdrive logdrive
# Another image with glibc 2.36 or newer can copy /usr/local/bin/logdrive from it, for `logdrive run`.
FROM rust:1.100-slim-bookworm AS build
COPY . /source
RUN cargo install --locked --path /source/src/cli --profile dist --features zookeeper --root /usr/local

FROM debian:bookworm-slim
# CA certificates for TLS destinations.
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates && rm -rf /var/lib/apt/lists/*
COPY --from=build /usr/local/bin/logdrive /usr/local/bin/
RUN useradd --system --uid 10001 --home-dir /var/lib/logdrive logdrive \
    && install -d -m 0700 -o logdrive -g logdrive /var/lib/logdrive
# Kubernetes can check runAsNonRoot only for a numeric user.
USER 10001
VOLUME /var/lib/logdrive
EXPOSE 9092
ENTRYPOINT ["logdrive"]
CMD ["receive", "--listen", "0.0.0.0:9092", "--dir", "/var/lib/logdrive"]
