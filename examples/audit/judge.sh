# Audits a journal, and judges the open payments of earlier files again. The other scripts load this file.

code=0

# Takes the name of a function that audits a file, the file, and further flags.
judge() {
    kind=$1
    for ids in *."$kind".open; do
        [ -f "$ids" ] || continue
        as_json "$kind" "${ids%.*.open}" > old.json
        jq --slurpfile ids "$ids" '{findings, open} | map_values(map(select(.id | IN($ids[0][]))))' \
            old.json > again.json
        if jq -e '.findings[]' again.json; then
            echo "These findings are in ${ids%.*.open}."
            code=5
        fi
        keep '.findings[], .open[]' again.json "$ids"
    done
    as_json "$@" > "$kind.json"
    keep '.open[]' "$kind.json" "$2.$kind.open"
    "$@" || code=$?
}

as_json() {
    "$@" --json || { status=$?; [ $status = 5 ] || exit $status; }
}

keep() {
    jq "[($1).id] | select(length > 0)" "$2" > "$3"
    [ -s "$3" ] || rm "$3"
}
