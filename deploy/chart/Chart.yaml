apiVersion: v2
name: onced
description: A replicated store for idempotency keys
type: application
version: 0.10.0
kubeVersion: ">=1.27.0-0"
