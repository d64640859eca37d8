# Bash completion for kvctl, kvfs and kvnode. The build fills in the table from the programs' tables of options.
# shellcheck shell=bash

# A key is a program with its command, if any. The entry says what may come next. A key may continue:
#   -         the options                    --NAME    the values of that option
#   -o        the mount options              -o NAME   the values of that mount option
# An entry is a list of words, or one of @files, @dirs, @nodes and @snapshots.
declare -gA _kvfs_table=()
# generated: kvnode
# generated: kvfs
# generated: kvctl
# generated: kvctl commands

_kvfs_has() {
    [[ -n ${_kvfs_table[$1]+yes} ]]
}

# Offers what completes $cur in the entry $2, each after the prefix $3. $1 is the program.
_kvfs_offer() {
    local offered=$2
    case $offered in
    @files) _filedir; return ;;
    @dirs) _filedir -d; return ;;
    @nodes) offered=$(grep -soE '"id": ?"[A-Za-z0-9._-]+' cluster.json | cut -d'"' -f4) ;;
    # Asks the cluster of the default configuration, briefly.
    @snapshots) offered=$(timeout 2 "$1" --json snapshot list 2>/dev/null | grep -oE '"name": ?"[A-Za-z0-9._-]+' | cut -d'"' -f4) ;;
    esac
    mapfile -t COMPREPLY < <(compgen -P "${3-}" -W "$offered" -- "$cur" | sort -u)
    [[ ${COMPREPLY[0]-} != *= ]] || compopt -o nospace
}

_kvnode() {
    local cur prev words cword split
    _init_completion -s || return
    if [[ $prev == --* ]] && _kvfs_has "kvnode $prev"; then
        _kvfs_offer "$1" "${_kvfs_table[kvnode $prev]}"
    elif [[ $cur == -* ]]; then
        _kvfs_offer "$1" "${_kvfs_table[kvnode -]}"
    fi
}

_kvfs_mount_option() {
    local last=${cur##*,}
    local before=${cur%"$last"} name=${last%%=*}
    cur=${last#*=}
    if [[ $last == *=* ]]; then
        _kvfs_offer "$1" "${_kvfs_table[kvfs -o $name]-}"
    else
        # Readline replaces only what follows the last = or colon.
        _kvfs_offer "$1" "${_kvfs_table[kvfs -o]}" "${before##*[=:]}"
    fi
}

_kvfs() {
    local cur prev words cword
    _init_completion -n =: || return
    if [[ $prev == -o ]]; then
        _kvfs_mount_option "$1"
    elif [[ $cur == -* ]]; then
        _kvfs_offer "$1" "${_kvfs_table[kvfs -]}"
    else
        _filedir
    fi
}

_kvctl() {
    # shellcheck disable=SC2034 # _init_completion sets split
    local cur prev words cword split
    local key=kvctl context options="" i
    _init_completion -s || return
    for ((i = 1; i < cword; i++)); do
        if [[ ${words[i]} == --* ]] && _kvfs_has "kvctl ${words[i]}"; then
            ((++i)) # the option's value
        elif [[ ${words[i]} != -* ]] && _kvfs_has "$key ${words[i]}"; then
            key+=" ${words[i]}"
        fi
    done
    for context in "$key" kvctl; do
        if [[ $prev == --* ]] && _kvfs_has "$context $prev"; then
            _kvfs_offer "$1" "${_kvfs_table[$context $prev]}"
            return
        fi
        options+=${_kvfs_table[$context -]-}
    done
    if [[ $cur == -* ]]; then
        _kvfs_offer "$1" "$options"
    else
        _kvfs_offer "$1" "${_kvfs_table[$key]}"
    fi
}

complete -F _kvctl kvctl
complete -F _kvfs kvfs
complete -F _kvnode kvnode
