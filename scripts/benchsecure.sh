#!/usr/bin/env bash
# Measures what TLS and API tokens cost: the part tls of scripts/bench.sh, without etcd.
exec "$(dirname "${BASH_SOURCE[0]}")/bench.sh" tls --systems onced,onced-tls "$@"
