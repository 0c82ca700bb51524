#!/bin/sh
# Audits the tutorial's service: `sh tutorial.sh`, in the folder of payments.db. docs/guides/audit.md says what it needs.
set -e
provider=${PROVIDER_URL:-http://127.0.0.1:3001}

# List the booked ids first, since the exports must contain them all.
sqlite3 -readonly payments.db "SELECT id FROM payments WHERE state = 'paid'" > expected-charges.txt
sqlite3 -readonly payments.db "SELECT id FROM refunds" > expected-refunds.txt
# The books come after the exports, so that they have every row that was booked before those.
curl -fsS "$provider/export/charges" > charges.csv
curl -fsS "$provider/export/refunds" > refunds.csv
books() {
    sqlite3 -readonly payments.db "SELECT id, cents FROM payments WHERE state = 'paid'
        UNION ALL SELECT payment, -cents FROM chargebacks" > paid.txt
    sqlite3 -readonly payments.db "SELECT id, cents FROM refunds" > refunded.txt
}
books

touch reviewed.txt
run() {
    idem --database sqlite://payments.db audit --id-column id --key-column key --amount-column cents \
        --accept reviewed.txt "$@"
}
# A payment can be booked during an audit, so a finding counts only if it remains with newer books.
confirm() {
    run "$@" --json > first.json || [ $? = 5 ]
    books
    run "$@" --json > second.json || [ $? = 5 ]
    jq -rs 'INDEX(.[0].findings[]; .id) as $first | .[].unreadable_names[], (.[1].findings[].id | select($first[.]))
        | "Still found: \(tojson)"' first.json second.json > remaining.txt
    if grep . remaining.txt; then code=5; else echo "With newer books, none of these findings remains."; fi
}
audit() {
    status=0
    run "$@" || status=$?
    case $status in 0) ;; 5) confirm "$@" ;; *) code=$status ;; esac
}
code=0
audit charges.csv --effect charge --booked paid.txt --expect expected-charges.txt \
    --where status=succeeded --where status=refunded --undone status=disputed
audit refunds.csv --effect refund --booked refunded.txt --expect expected-refunds.txt --where status=succeeded
exit $code
