# The image of a node: the static binary and an empty /data. build.sh creates the
# context, which contains both: onced and data/.
FROM scratch
COPY onced /bin/onced
# A new volume gets its owner and mode from here, so the node does not need root.
COPY --chown=65532:65532 data /data
USER 65532:65532
ENV ONCED_DATA_DIR=/data
EXPOSE 4747 4748
# Checks readiness and not liveness: Docker does not stop unhealthy containers, and a
# node without a quorum must not get traffic. The check uses ONCED_ENDPOINTS, or
# http://127.0.0.1:4747.
HEALTHCHECK --interval=5s --timeout=4s --start-period=30s --retries=2 \
	CMD ["onced", "check", "ready", "--timeout", "2s"]
ENTRYPOINT ["onced", "server"]
