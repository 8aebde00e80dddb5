# One image for all three kinds of process, the function runner and `quorate local`; the command says which:
#   docker build -f deploy/Dockerfile -t quorate:1.0.0rc3 .
#   docker run --rm quorate:1.0.0rc3 storagenode --help
#   docker run --rm -p 127.0.0.1:8000:8000 quorate:1.0.0rc3 local

FROM python:3.11-slim AS base
# The image has plyvel's own release, whose wheels are for x86-64 only. On ARM it is compiled, and uses the system's LevelDB.
RUN [ "$(uname -m)" = x86_64 ] || { apt-get update \
    && apt-get install -y --no-install-recommends libleveldb1d && rm -rf /var/lib/apt/lists/*; }

FROM base AS build
RUN [ "$(uname -m)" = x86_64 ] || { apt-get update \
    && apt-get install -y --no-install-recommends g++ libleveldb-dev; }
WORKDIR /source
# What .dockerignore lets through.
COPY . .
RUN python -m venv /opt/quorate \
    && /opt/quorate/bin/pip install --no-cache-dir '.[plyvel,functions,kafka,aws]' \
    && /opt/quorate/bin/python -c 'import plyvel' \
    && /opt/quorate/bin/pip uninstall -y setuptools pip

FROM base
LABEL org.opencontainers.image.title="Quorate" \
    org.opencontainers.image.description="An open, self-hosted DynamoDB" \
    org.opencontainers.image.version="1.0.0rc3" \
    org.opencontainers.image.licenses="Apache-2.0"
RUN useradd --uid 10001 --no-create-home --shell /usr/sbin/nologin quorate \
    && install --directory --owner=quorate --group=quorate --mode=0750 /data /backups /buckets /disks/1 /disks/2 /disks/3
# The user of `function-runner`, and the folder of its socket.
RUN useradd --uid 10002 --no-create-home --shell /usr/sbin/nologin functions \
    && install --directory --owner=functions --group=functions --mode=0750 /run/functions
COPY --from=build /opt/quorate /opt/quorate
COPY deploy/image/ /usr/local/bin/
# A checkout may have lost the modes, or have the line ends of Windows. The script `quorate` wraps the installed program.
RUN cd /usr/local/bin && sed -i 's/\r$//' quorate* && chmod 755 quorate* healthcheck.py && chmod -R a+rX deployment_secrets \
    && mkdir /opt/quorate/libexec && mv /opt/quorate/bin/quorate /opt/quorate/libexec/ && mv quorate /opt/quorate/bin/
# quorate-entrypoint explains the dot in QUORATE_DATA_DIR.
ENV PATH=/opt/quorate/bin:$PATH \
    PYTHONDONTWRITEBYTECODE=1 \
    MALLOC_ARENA_MAX=2 \
    QUORATE_LOG_FORMAT=json \
    QUORATE_DATA_DIR=/data/. \
    QUORATE_LINK_LISTEN=0.0.0.0:7000 \
    QUORATE_HTTP_LISTEN=0.0.0.0:8000 \
    QUORATE_GRPC_LISTEN=0.0.0.0:50051 \
    QUORATE_METRICS_LISTEN=0.0.0.0:9090
# On these addresses a process needs keys and certificates, or else QUORATE_INSECURE=true. Only `local` is open by default.
USER 10001:10001
VOLUME /data
# 7000 links between processes, 8000 HTTP (router), 50051 gRPC, 9090 metrics and probes
EXPOSE 7000 8000 50051 9090
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=5s --timeout=3s --start-period=30s --retries=3 \
    CMD ["python", "/usr/local/bin/healthcheck.py"]
ENTRYPOINT ["quorate-entrypoint"]
CMD ["--help"]
