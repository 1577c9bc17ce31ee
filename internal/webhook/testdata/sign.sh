#!/usr/bin/env bash
# Writes deliveries.json, signed by the senders' own libraries. They are installed into the
# folder $1 (default: a temporary one), and call nobody.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
cd "${1:-$scratch}"
npm install --prefix . --silent --no-audit --prefer-offline --ignore-scripts stripe@23.4.0 \
  @octokit/webhooks-methods@6.0.0 @shopify/shopify-api@13.1.0 standardwebhooks@1.4.2 svix@1.99.1
python3 -m pip install --quiet --no-compile --target "$scratch/python" slack_sdk==3.53.0
PYTHONPATH=$scratch/python node --input-type=module <"$here/sign.mjs" >"$scratch/out"
mv "$scratch/out" "$here/deliveries.json"
