# shellcheck shell=bash
# Runs commands as named steps, and reports what each one cost.

step_times=()

die() {
    printf '%s: %s\n' "$0" "$*" >&2
    exit 1
}

# usage: step NAME COMMAND [ARGUMENT...]
step() {
    local started=$SECONDS
    printf '\n== %s\n' "$1"
    "${@:2}"
    step_times+=("$(printf '%6d s  %s' $((SECONDS - started)) "$1")")
    printf '== %s took %d s\n' "$1" $((SECONDS - started))
}

print_step_times() {
    printf '\n== time of each step of %s\n' "$0"
    printf '%s\n' "${step_times[@]}" "$(printf '%6d s  in all' "$SECONDS")"
}
