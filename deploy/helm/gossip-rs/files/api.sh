#!/usr/bin/env bash
# Calls the Kubernetes API. The chart puts this file before the script of each Job that needs it.
# Environment: CREDENTIALS, a folder with ca.crt and token.
# It uses only bash, coreutils and openssl, because it runs in the nodes' image.

last_message=''

say() {
    [[ $1 == "$last_message" ]] || echo "$1"
    last_message=$1
}

# api METHOD PATH [BODY]: sets `response` to the body of the response. Fails unless its status is 2xx.
api() {
    local body=${3-} verify=-verify_hostname type=application/json output
    [[ $1 != PATCH ]] || type=application/merge-patch+json
    [[ ! $KUBERNETES_SERVICE_HOST =~ ^[0-9.]+$|: ]] || verify=-verify_ip
    # With HTTP/1.0 the response is not chunked.
    output=$(
        printf '%s %s HTTP/1.0\r\nHost: kubernetes\r\nAuthorization: Bearer %s\r\nContent-Type: %s\r\nContent-Length: %d\r\n\r\n%s' \
            "$1" "$2" "$(<"$CREDENTIALS/token")" "$type" "${#body}" "$body" |
            timeout 15 openssl s_client -quiet -verify_quiet -verify_return_error -CAfile "$CREDENTIALS/ca.crt" \
                "$verify" "$KUBERNETES_SERVICE_HOST" -connect "[$KUBERNETES_SERVICE_HOST]:$KUBERNETES_SERVICE_PORT"
    )
    response=${output#*$'\r\n\r\n'}
    [[ $output == HTTP/1.?\ 2* ]] && return
    say "$1 $2 failed: $(field message "$response" || echo 'no response from the API server')"
    return 1
}

# field NAME JSON: the first string or number with this name. Quotes inside strings are escaped, so they cannot match.
field() {
    local pattern='"'$1'":("((\\.|[^"\\])*)"|([0-9]+))'
    [[ $2 =~ $pattern ]] && echo "${BASH_REMATCH[2]}${BASH_REMATCH[4]}"
}
