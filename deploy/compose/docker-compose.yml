# Three nodes on one Docker engine. build.sh makes the image, and the folder with
# their certificates, settings and data. Read by docker-compose 1.29 and by docker
# compose v2. To be set in the environment, if need be:
#   ONCED_IMAGE                    onced:dev
#   ONCED_CLUSTER_DIR              ./onced-cluster, with an n1/, n2/ and n3/
#   N1_PORT, N2_PORT, N3_PORT      4747, 4757, 4767 on this host's loopback

x-node: &node
  image: ${ONCED_IMAGE:-onced:dev}
  user: ${ONCED_USER:-65532:65532} # the owner of the folder; build.sh writes it to .env
  environment:
    ONCED_CONFIG: /onced/onced.toml
    ONCED_DATA_DIR: /onced/data
    ONCED_LOG_FORMAT: json
    # Settings, data and backups share one folder, so no node outlives its disk. Remove this line
    # if you separate them, and run onced bootstrap once.
    ONCED_BOOTSTRAP: auto
    # For commands in the container, including the health check. The node's own
    # certificate counts as an admin.
    ONCED_ENDPOINTS: https://127.0.0.1:4747
    ONCED_CA_FILE: /onced/tls/ca.crt
    ONCED_CLIENT_CERT: /onced/tls/node.crt
  # A node that refuses to start (78) or has halted (70) will do so again, so a person
  # must look at it after five tries in a row. A node that has run for 10 s starts a new
  # count.
  restart: on-failure:5
  # SIGTERM starts a graceful shutdown, which takes the drain delay and up to 7 s.
  stop_grace_period: 30s
  healthcheck:
    test: ["CMD", "onced", "check", "ready", "--timeout", "2s"]
    interval: 5s
    timeout: 4s
    retries: 2
    start_period: 30s
  read_only: true # except /onced
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  logging:
    driver: json-file
    options: {max-size: 10m, max-file: "3"}

services:
  n1:
    <<: *node
    ports: ["127.0.0.1:${N1_PORT:-4747}:4747"]
    volumes: ["${ONCED_CLUSTER_DIR:-./onced-cluster}/n1:/onced"]
  n2:
    <<: *node
    ports: ["127.0.0.1:${N2_PORT:-4757}:4747"]
    volumes: ["${ONCED_CLUSTER_DIR:-./onced-cluster}/n2:/onced"]
  n3:
    <<: *node
    ports: ["127.0.0.1:${N3_PORT:-4767}:4747"]
    volumes: ["${ONCED_CLUSTER_DIR:-./onced-cluster}/n3:/onced"]
