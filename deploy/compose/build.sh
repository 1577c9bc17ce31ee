#!/usr/bin/env bash
# Builds the image of a node from this source: a static binary for the architecture of
# the Docker engine, in a context of its own. Needs Go and docker, and pulls nothing.
# The first run also creates the folder of a three-node cluster, with onced init.
# ONCED_IMAGE is the name of the image (default onced:dev), and ONCED_CLUSTER_DIR the
# folder (default onced-cluster in the current directory).
set -eu
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
cluster=${ONCED_CLUSTER_DIR:-$here/onced-cluster}
cd "$here/../.."

image=${ONCED_IMAGE:-onced:dev}
arch=$(docker version --format '{{.Server.Arch}}')
context=$(mktemp -d)
trap 'rm -rf "$context"' EXIT

# Set explicitly, because containers have GOTOOLCHAIN=local, which ignores go.mod's
# toolchain line.
GOTOOLCHAIN=$(sed -n 's/^toolchain //p' go.mod)
export GOTOOLCHAIN
CGO_ENABLED=0 GOOS=linux GOARCH=$arch go build -trimpath -ldflags "-s -w" -o "$context/onced" ./cmd/onced
mkdir -m 700 "$context/data"
docker build --quiet --tag "$image" --file deploy/compose/Dockerfile "$context" >/dev/null
echo "$image: $(docker image inspect --format '{{.Size}}' "$image") bytes"

[ ! -e "$cluster" ] || exit 0
parent=$(cd "$(dirname "$cluster")" && pwd)
cluster=$parent/$(basename "$cluster")
docker run --rm --user "$(id -u):$(id -g)" --volume "$parent:$parent" --entrypoint onced "$image" \
	init --dir "$cluster" n1=n1 n2=n2 n3=n3 >/dev/null
# The nodes run as the owner of their folders, but not as root.
if [ "$(id -u)" -eq 0 ]; then
	chown -R 65532:65532 "$cluster"/n?
else
	echo "ONCED_USER=$(id -u):$(id -g)" >"$here/.env"
fi
echo "$cluster: certificates and settings of three nodes, and in admin/env.sh a token"
