# shellcheck shell=bash
# Applies inputs.txt: which jobs depend on a file, and whether a job's files have changed.

# Prints the id of a tree with all files that git does not ignore, whether they are committed or not.
working_tree() {
    local folder
    folder=$(mktemp -d)
    GIT_INDEX_FILE=$folder/index git add --all
    GIT_INDEX_FILE=$folder/index git write-tree
    rm -r "$folder"
}

# Reads lines that begin with a path, and repeats each for every job of that path, with the job and a tab in front. A path without a rule
# gets the job `unassigned` and all others.
with_jobs() {
    awk '
        function expanded(first,    n, jobs) {
            for (n = first; n <= NF; n++) jobs = jobs " " ($n in groups ? groups[$n] : $n)
            return jobs
        }
        NR == FNR {
            if ($2 == "=") groups[$1] = expanded(3)
            else if (NF && $1 !~ /^#/) { patterns[++rules] = "^(" $1 ")"; targets[rules] = expanded(2) }
            next
        }
        {
            split($0, columns, "\t")
            for (rule = 1; rule <= rules && columns[1] !~ patterns[rule]; rule++) continue
            count = split(rule <= rules ? targets[rule] : "unassigned" groups["all"], jobs, " ")
            for (n = 1; n <= count; n++) if (seen[jobs[n]] != FNR) { seen[jobs[n]] = FNR; print jobs[n] "\t" $0 }
        }' scripts/lib/inputs.txt -
}

# usage: without_version TREE FILE
# Prints a manifest or a lock file without the workspace's own version, or every release would affect every job. Of a workspace crate's
# lock entry, it keeps only the dependencies that name a version. The rest repeats the crate's manifest, which has its own jobs.
without_version() {
    git show "$1:$2" 2>/dev/null | case $2 in
    *.toml) sed -E '/^version = /d; /^outbox/ s/"=[^"]+"//' ;;
    *) awk -v RS= -F '\n' '/\nsource = / { print; next } { for (n = 1; n <= NF; n++) if ($n ~ /^ "[^ ]+ /) print $2, $n }' ;;
    esac || true
}

# usage: changed_files FROM TO
changed_files() {
    local file
    git diff --name-only --no-renames -z "$1" "$2" -- | while IFS= read -rd '' file; do
        if [[ $file != Cargo.toml && $file != *Cargo.lock ]] || ! cmp -s <(without_version "$1" "$file") <(without_version "$2" "$file"); then
            echo "$file"
        fi
    done
}

# usage: is_affected JOB FROM TO
# FROM and TO are commits or trees. If git no longer has FROM, every job is affected.
is_affected() {
    git cat-file -e "$2" 2>/dev/null || return 0
    changed_files "$2" "$3" | with_jobs | cut -f 1 | grep -xF -- "$1" >/dev/null
}
