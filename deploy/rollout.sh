#!/usr/bin/env bash
# Replaces the pods that are older than their StatefulSet, and waits until all are ready.
# It evicts them, so the disruption budget keeps the majority: while one pod is down, no
# other is stopped. It can be run again at any time.
# Usage: deploy/rollout.sh NAMESPACE [RELEASE]
# It gives up after PATIENCE seconds without a change (default 600).
set -euo pipefail
if [ $# -lt 1 ] || [ $# -gt 2 ]; then
	echo "usage: deploy/rollout.sh NAMESPACE [RELEASE]" >&2
	exit 2
fi
namespace=$1 name=${2:-onced}
get() { kubectl --namespace "$namespace" get "$@"; }

said='' since=$SECONDS
say() {
	[ "$1" = "$said" ] || { echo "$1" && said=$1 since=$SECONDS; }
}

# Prints a line for each pod: whether it is ready, its name, revision and uid, and
# whether it is stopping. Those that are not ready come first.
pods() {
	get pods --selector "app=$name" --output 'jsonpath={range .items[*]}ready={.status.conditions[?(@.type=="Ready")].status} {.metadata.name} {.metadata.labels.controller-revision-hash} {.metadata.uid} {.metadata.deletionTimestamp}{"\n"}{end}' | LC_ALL=C sort
}

# Fails if the budget forbids it, or if the pod has been replaced meanwhile.
evict() { # POD UID
	local eviction='{"apiVersion":"policy/v1","kind":"Eviction","metadata":{"name":"%s"},"deleteOptions":{"preconditions":{"uid":"%s"}}}' out
	# shellcheck disable=SC2059
	out=$(printf "$eviction" "$1" "$2" | kubectl create --raw "/api/v1/namespaces/$namespace/pods/$1/eviction" -f - 2>&1) && return
	case $out in
	*TooManyRequests* | *Conflict* | *NotFound*) return 1 ;;
	esac
	echo "$out" >&2
	exit 1
}

get poddisruptionbudget "$name" >/dev/null # without it nothing would hold the evictions back
while true; do
	state=$(get statefulset "$name" --output 'jsonpath={.spec.replicas} {.metadata.generation} {.status.observedGeneration} {.status.updateRevision}')
	read -r replicas generation observed wanted <<<"$state"
	list=$(pods)
	updated=0 next='' down=''
	while read -r ready pod revision uid stopping; do
		if [ "$ready" != ready=True ] || [ -n "$stopping" ]; then
			down+=" $pod"
		elif [ "$revision" = "$wanted" ]; then
			updated=$((updated + 1))
		fi
		[ -n "$next$stopping" ] || [ -z "$pod" ] || [ "$revision" = "$wanted" ] || next=$pod next_uid=$uid
	done <<<"$list"
	if [ "$generation" != "$observed" ]; then
		say "waiting for Kubernetes to see the change"
	elif [ "$updated" -eq "$replicas" ] && [ -z "$next$down" ]; then
		echo "all $replicas pods are up to date and ready"
		exit
	elif [ -n "$next" ] && evict "$next" "$next_uid"; then
		say "evicted $next"
	else
		say "waiting for${down:- the pods} to be ready"
	fi
	if [ $((SECONDS - since)) -gt "${PATIENCE:-600}" ]; then
		echo "rollout: gave up $said. See why with: kubectl -n $namespace logs POD. Then run this again." >&2
		exit 1
	fi
	sleep 2
done
