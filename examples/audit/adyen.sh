#!/bin/sh
# Audits one payout batch at Adyen: `sh adyen.sh settlement.csv`. README.md says what it needs, and what it misses.
set -e
. ./judge.sh
report=settlement-$(cksum < "${1:?name the report}" | tr ' ' -).csv
if [ -e "$report.passed" ]; then
    echo "This batch has passed before. Fetch the next one." >&2
    exit 5
fi
cp "$1" "$report"
./list-booked payments > paid.csv
./list-booked refunds > refunded.csv

touch reviewed.txt
audit() {
    idem audit "$@" --journal --amount-column 'Gross Credit (GC)' --amount-column 'Gross Debit (GC)' \
        --currency-column 'Gross Currency' --accept reviewed.txt
}
charges() {
    audit "$@" --booked paid.csv --effect charge --id-column 'Psp Reference' \
        --where Type=Settled --where Type=ChargebackReversed --undone Type=Chargeback \
        --undone Type=SecondChargeback --undone Type=CaptureFailed --undone Type=SettledReversed
}
refunds() {
    audit "$@" --booked refunded.csv --effect refund --id-column 'Modification Reference' \
        --where Type=Refunded --undone Type=RefundedReversed --undone Type=RefundFailed --undone Type=RefundNotCleared
}
judge charges "$report" --min-paid 1
judge refunds "$report"
[ $code != 0 ] || touch "$report.passed"
exit $code
