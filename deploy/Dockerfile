# One node. BASE is any Debian-like image with Python 3.11 or newer and its venv module.
#
#   docker build -f deploy/Dockerfile -t odradek .
#
# To build without a package index, first make the wheels on Linux, with a C compiler and the image's Python version:
#
#   rm -rf deploy/wheels; pip wheel -c constraints.txt -w deploy/wheels '.[protobuf,s3]'
#   docker build -f deploy/Dockerfile --build-arg PIP_NO_INDEX=1 --build-arg BASE=my-debian -t odradek .
ARG BASE=python:3.13-slim

FROM ${BASE} AS build
ARG PIP_NO_INDEX
ARG PIP_INDEX_URL
# Without an index, the wheel in deploy/wheels has the compiled core. Only Debian's own Python lacks its headers.
RUN [ -n "$PIP_NO_INDEX" ] || { apt-get update \
 && apt-get install -y --no-install-recommends gcc libc6-dev $([ -x /usr/bin/python3 ] && echo python3-dev); }
WORKDIR /src
COPY . .
ENV PIP_CONSTRAINT=/src/constraints.txt PIP_BUILD_CONSTRAINT=/src/constraints.txt
RUN python3 -m venv /opt/odradek \
 && PIP_FIND_LINKS=/src/deploy/wheels /opt/odradek/bin/pip install --no-cache-dir --no-compile \
    "$([ -n "$PIP_NO_INDEX" ] && echo deploy/wheels/odradek-*.whl || echo .)[protobuf,s3]" \
 && /opt/odradek/bin/python -c 'from odradek.common import native; raise SystemExit(native.WHY_NOT_COMPILED or 0)' \
 && /opt/odradek/bin/pip uninstall -y pip \
 && python3 -m compileall -q /opt/odradek/lib

FROM ${BASE}
RUN groupadd --gid 1000 odradek \
 && useradd --uid 1000 --gid 1000 --no-create-home --home-dir /nonexistent --shell /usr/sbin/nologin odradek \
 && install -d -o odradek -g odradek -m 0750 /var/lib/odradek
COPY --from=build /opt/odradek /opt/odradek
COPY deploy/entrypoint.sh deploy/healthcheck.py deploy/make_secrets.py /opt/odradek/
# Compose files for other images mount volumes and call start scripts at these paths.
RUN install -d -o odradek -g odradek /var/lib/kafka/data /etc/kafka/secrets /bitnami /bitnami/kafka /bitnami/kafka/data \
 && install -d /etc/kafka/docker /etc/confluent/docker /opt/bitnami/scripts/kafka \
 && chmod +x /opt/odradek/entrypoint.sh \
 && ln -s /opt/odradek/entrypoint.sh /etc/kafka/docker/run \
 && ln -s /opt/odradek/entrypoint.sh /etc/confluent/docker/run \
 && ln -s /opt/odradek/entrypoint.sh /opt/bitnami/scripts/kafka/run.sh
ENV PATH=/opt/odradek/bin:$PATH \
    PYTHONUNBUFFERED=1 \
    KAFKA_ODRADEK_AMQP_DEFAULT_HOST=0.0.0.0 \
    KAFKA_ODRADEK_AWS_DEFAULT_HOST=0.0.0.0 \
    KAFKA_ODRADEK_GRPC_LISTENER=0.0.0.0:50051 \
    KAFKA_ODRADEK_HTTP_LISTENER=0.0.0.0:9644
USER odradek
WORKDIR /var/lib/odradek
VOLUME /var/lib/odradek
EXPOSE 5672 9092 9324 9644 50051
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s --retries=3 \
    CMD ["python3", "-S", "/opt/odradek/healthcheck.py"]
ENTRYPOINT ["sh", "/opt/odradek/entrypoint.sh"]
