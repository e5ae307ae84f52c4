# The image of the manager, Kafka Connect and Flink on Kubernetes: docs/kubernetes-manager.md. It takes `millrace` from the
# broker's image, and Maven downloads the jars:
#   docker build -t millrace-manager - < docker/manager.Dockerfile

ARG BROKER=millrace
ARG BASE=debian:bookworm-slim

FROM ${BROKER} AS broker

FROM ${BASE} AS runtime
RUN apt-get update \
 && apt-get install -y --no-install-recommends ca-certificates openjdk-17-jre-headless \
 && rm -rf /var/lib/apt/lists/* \
 && useradd --uid 1000 --home-dir /tmp appuser
COPY --from=broker /usr/local/bin/millrace /usr/local/bin/
ENV LANG=C.UTF-8 MILLRACE_CACHE=/opt/millrace

FROM runtime AS jars
# A repository to read in place of Maven's.
ARG MILLRACE_MAVEN_REPOSITORY
RUN apt-get update \
 && apt-get install -y --no-install-recommends maven \
 && millrace manager --fetch-jars \
 && chmod -R a+rX /opt/millrace

FROM runtime
COPY --from=jars /opt/millrace/ /opt/millrace/
ENV MILLRACE_OFFLINE=1
USER 1000
CMD ["millrace", "manager"]
