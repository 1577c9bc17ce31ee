#!/usr/bin/env bash
# Prints the path of rclone, the second S3 server that the tests of the archive run against.
exec "$(dirname "${BASH_SOURCE[0]}")/conda-program.sh" rclone rclone 1.73.3
