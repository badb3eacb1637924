# shellcheck shell=bash
# Decides which tests scripts/test runs, and which test programs it has to build for them.

# Behaviours in these modules run on Postgres, MariaDB and SQLite in every run, because each database implements them differently.
on_every_database='^(publish::(publishing|dropped_calls|transactions|due_times|plain_sql|raw_rows)|relay::(byte_budget|claims|leases|fences|outcomes|retries|simulation)|handle::postponements|receive::(storing|oversized)|operate::traffic|order|tables|generate::rows)::'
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

# Prints the test programs that can have a test whose path contains this filter: `--test=NAME`, `unit` for the unit tests of all
# packages, `schemas` for the package tests/schemas, or `all`. It may print too many, but never too few.
programs_for() {
    local word kinds found programs=all
    for word in ${1//:/ }; do
        # Macros generate the modules of the databases, and nearly every program has a module `tests`.
        if [[ ! $word =~ ^[[:alnum:]_]+$ || 'postgres pooler mariadb sqlite tests' == *"$word"* ]]; then continue; fi
        if [[ $1 == *"$word::"* ]]; then kinds=mod; else kinds='mod|fn'; fi
        found=$(files_with "$word" "$kinds" | sed -nE '
            \#^(ui-tests/(fail|pass)|benches/peers)/#d
            s#^tests/schemas/.*#schemas#p; t
            s#^examples/.*#all#p; t
            s#^(.*/)?src/.*#unit#p; t
            s#^.*/tests/([^/.]+).*#--test=\1#p' | sort -u)
        if grep -qx all <<<"$found"; then continue; fi
        if [[ $programs == all ]]; then programs=$found; else programs=$(comm -12 <(echo "$programs") <(echo "$found")); fi
    done
    echo "$programs"
}
