# shellcheck shell=bash
# The commit of the last release. Update it after each release.
# shellcheck disable=SC2034 # for those who source it
last_release=fbb0cec9
