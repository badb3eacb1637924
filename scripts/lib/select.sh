# shellcheck shell=bash
# Decides which tests scripts/test runs, and which test programs it has to build for them.

# Behaviours in these modules run on Postgres, MariaDB and SQLite in every run, because each database implements them differently.
on_every_database='^(publish::(publishing|dropped_calls|transactions|due_times|plain_sql|raw_rows)|relay::(byte_budget|claims|failing_dependencies|leases|fences|outcomes|retries|simulation)|handle::postponements|receive::(storing|oversized)|operate::traffic|neighbours::restores|order|tables|generate::rows)::'
# These also run through the pooler in every run.
through_the_pooler='^(publish::transactions|relay::(claims|fences))::'

# Reads test names, and prints those that only repeat a behaviour on a further database. Every behaviour keeps the first database
# that it is written for, in the order Postgres, MariaDB, SQLite.
repetitions() {
    awk -v everywhere="$on_every_database" -v pooled="$through_the_pooler" '
        { names[$0] }
        END {
            for (name in names) {
                if (!match(name, /(^|::)(pooler|mariadb|sqlite)::/)) continue
                database = substr(name, RSTART, RLENGTH)
                before = substr(name, 1, RSTART - 1) (database ~ /^::/ ? "::" : "")
                after = substr(name, RSTART + RLENGTH - 2)
                if (name ~ (database ~ /pooler/ ? pooled : everywhere)) continue
                if ((before "postgres" after) in names || (database ~ /sqlite/ && (before "mariadb" after) in names)) print name
            }
        }'
}

# usage: files_with WORD KINDS
# Prints the files that can contribute this word to the path of a test. KINDS is `mod`, or `mod|fn` for the last word of a path.
files_with() {
    git grep --untracked -lE "\\b($2) \\w*$1" -- '*/tests/*.rs' || true
    # In a source file, only the unit tests count.
    git grep --untracked -E -A 1 '#\[(tokio::)?test' -- '*/src/*.rs' | sed -nE "/^[^:]*$1[^:]*\\.rs:|\\b($2) \\w*$1/ s/\\.rs[-:].*/.rs/p"
}

# Prints the test programs that can have a test whose path contains this filter, as `BUILD TARGET`. It may print too many, but never too
# few. BUILD is `default` for the default members, `drivers`, or `workspace` for the other members. TARGET is `--test=NAME`, `unit` for
# the unit tests, or `all`.
programs_for() {
    local word kinds found is_first=1 programs=$'drivers all\nworkspace all'
    for word in ${1//:/ }; do
        # Macros generate the modules of the databases, and nearly every program has a module `tests`.
        if [[ ! $word =~ ^[[:alnum:]_]+$ || 'postgres pooler mariadb sqlite tests' == *"$word"* ]]; then continue; fi
        if [[ $1 == *"$word::"* ]]; then kinds=mod; else kinds='mod|fn'; fi
        found=$(files_with "$word" "$kinds" | while read -r file; do program_of "$file"; done | sort -u)
        if ((is_first)); then programs=$found; else programs=$(comm -12 <(echo "$programs") <(echo "$found")); fi
        is_first=0
    done
    echo "$programs"
}

# usage: program_of FILE
program_of() {
    local build=workspace
    case $1 in
    ui-tests/fail/* | ui-tests/pass/* | benches/* | tests/diesel-async-*) return ;;
    tests/drivers/*) build=drivers ;;
    outbox/* | outbox-macros/* | examples/tests/* | ui-tests/tests/*) build=default ;;
    tests/src/* | tests/tests/* | tests/newcomer/* | tests/repository/* | tests/schemas/*) build=default ;;
    esac
    if [[ $1 == examples/tests/* ]]; then
        # Cargo builds the examples only for a run of all targets.
        echo "$build all"
    elif [[ $1 =~ ^tests/tests/conformance/(main_)?([^/.]+) ]]; then
        # Each program has its name from one of its folders.
        grep -l "^mod ${BASH_REMATCH[2]};" tests/tests/conformance/main_*.rs | sed -E "s/.*main_(.*)\.rs/$build --test=conformance-\1/"
    elif [[ $1 == */src/* ]]; then
        echo "$build unit"
    elif [[ $1 =~ .*/tests/([^/.]+) ]]; then
        echo "$build --test=${BASH_REMATCH[1]}"
    fi
}
