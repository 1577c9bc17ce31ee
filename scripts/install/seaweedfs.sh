#!/usr/bin/env bash
# Prints the path of SeaweedFS, the S3 server that the tests of the archive run against.
exec "$(dirname "${BASH_SOURCE[0]}")/conda-program.sh" weed seaweedfs 4.18
