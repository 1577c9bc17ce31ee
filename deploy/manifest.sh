#!/usr/bin/env bash
# Prints deploy/kubernetes/onced.yaml: the chart, for those who do not use Helm. Its
# values keep the one volume and the short names that running pods have, so that it applies over them.
# Usage: deploy/manifest.sh >deploy/kubernetes/onced.yaml
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
cat <<'HEAD'
# Three nodes on Kubernetes, with TLS and API tokens, for those who do not use Helm.
# deploy/manifest.sh generates this file from the chart. Push an image with
# deploy/image.sh, and put its name below. Then, for a new cluster:
#
#   onced init --host onced onced-0=onced-0.onced-nodes onced-1=onced-1.onced-nodes onced-2=onced-2.onced-nodes
#   for i in 0 1 2; do kubectl create secret generic onced-$i --from-file=onced-cluster/onced-$i --from-file=onced-cluster/onced-$i/tls; done
#   kubectl apply -f onced.yaml
#   until kubectl exec onced-0 -- onced bootstrap; do echo 'waiting for all three pods'; sleep 2; done
#
# Callers in this namespace use onced-cluster/admin/ca.crt, an API token, and the endpoints
# https://onced-0.onced-nodes:4747,https://onced-1.onced-nodes:4747,https://onced-2.onced-nodes:4747
# For a token: kubectl exec onced-0 -- onced token add gateway-eu --role write -n default
#
# Keep onced-cluster: it makes new certificates and new nodes. After a change of this file,
# replace the pods with deploy/rollout.sh NAMESPACE. If the volumes are lost, do NOT
# bootstrap again: every key would run again. docs/repair/kubernetes.md has the runbooks.
HEAD
helm template onced chart --set image=onced:dev,backups.volume.enabled=false,advertiseFullNames=false | sed -e '/^# Source: /d' -e '/^$/d'
