#!/usr/bin/env bash
# shellcheck disable=SC2154 # api.sh sets `response`
# Fills an empty Secret with a CA, and with certificates for the nodes and an operator. It never replaces any.
# Environment: NAMESPACE, SECRET, and that of api.sh.
set -euo pipefail

secret_path=/api/v1/namespaces/$NAMESPACE/secrets/$SECRET
# As long as the CA, because nothing renews them.
days=3650

api GET "$secret_path"
if [[ $response == *'"data":'* ]]; then
    say "the Secret $SECRET already has certificates"
    exit
fi
version=$(field resourceVersion "$response")

folder=$(mktemp -d)
trap 'rm -r "$folder"' EXIT
gossipctl certs init --dir "$folder"
gossipctl certs node '*' --name node --days "$days" --dir "$folder"
gossipctl certs client operator --days "$days" --dir "$folder"

entries=''
for file in "$folder"/*; do
    entries+=",\"${file##*/}\":\"$(base64 --wrap 0 "$file")\""
done
# The version makes the request fail if another Job has filled the Secret in the meantime.
api PATCH "$secret_path" "{\"metadata\":{\"resourceVersion\":\"$version\"},\"data\":{${entries#,}}}"
say "created the certificates in the Secret $SECRET"
