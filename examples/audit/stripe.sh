#!/bin/sh
# Audits one day at Stripe: `sh stripe.sh 2026-12-01`. README.md says what it needs, and what it misses.
set -e
. ./judge.sh
day=${1:?name the day}
query() {
    echo "$1" | psql -X --csv -v ON_ERROR_STOP=1 -v day="$day" "$DATABASE_URL"
}

# A charge near midnight may be in the report of the other day.
query "SELECT id FROM payments JOIN statuses USING (id) WHERE status = 'succeeded'
    AND charged_at AT TIME ZONE 'UTC' BETWEEN date :'day' + time '01:00' AND date :'day' + time '23:00'" > expected.csv
./fetch-report "$day" > report.csv
# A second fetch of a day must not replace the file that has its open payments.
report=balance-$day-$(cksum < report.csv | tr ' ' -).csv
mv report.csv "$report"
query "SELECT id, CASE WHEN status IN ('succeeded', 'pending') THEN cents / 100.0 ELSE 0 END, 'eur'
    FROM payments JOIN statuses USING (id)
    UNION ALL SELECT payment, -cents / 100.0, 'eur' FROM chargebacks" > paid.csv
query "SELECT id, CASE WHEN status IN ('succeeded', 'pending') THEN cents / 100.0 ELSE 0 END, 'eur'
    FROM refunds JOIN statuses USING (id)" > refunded.csv

touch reviewed.txt
audit() {
    idem audit "$@" --journal --amount-column gross --currency-column currency --accept reviewed.txt
}
charges() {
    audit "$@" --booked paid.csv --effect 'stripe *' --id-column payment_intent_id \
        --where reporting_category=charge --where reporting_category=dispute_reversal \
        --undone reporting_category=dispute --undone reporting_category=charge_failure \
        --undone reporting_category=partial_capture_reversal
}
refunds() {
    audit "$@" --booked refunded.csv --effect 'stripe refund' --id-column source_id \
        --where reporting_category=refund --undone reporting_category=refund_failure
}
judge charges "$report" --expect expected.csv
judge refunds "$report"
exit $code
