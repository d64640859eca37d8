# Bash completion for kvctl, kvfs and kvnode. Options and commands come from their --help.
# shellcheck shell=bash

# Offers the words of $1 that complete $cur, each after the prefix $2.
_kvfs_offer() {
    mapfile -t COMPREPLY < <(compgen -P "${2-}" -W "$1" -- "$cur")
}

# Offers the options of a command line such as "kvctl backup".
_kvfs_offer_options() {
    _kvfs_offer "$("$@" --help 2>/dev/null | grep -oE ' --?[a-zA-Z][a-z0-9-]*' | sort -u)"
}

_kvnode() {
    local cur prev words cword split
    _init_completion -s || return
    case $prev in
    --config | --*-file | --tls-*) _filedir ;;
    --data) _filedir -d ;;
    --store) _kvfs_offer 'rocksdb memory' ;;
    --fsync) _kvfs_offer 'always everysec never' ;;
    --format) _kvfs_offer '1 2 3' ;;
    *) [[ $cur != -* ]] || _kvfs_offer_options "$1" ;;
    esac
}

_kvfs_mount_option() {
    local known last=${cur##*,}
    local before=${cur%"$last"}
    known=$("$1" --help 2>/dev/null | awk '$1 == "-o" { print $2 }' | tr , '\n')
    cur=${last#*=}
    case $last in
    *_file=*) _filedir ;;
    *=*) _kvfs_offer "$(awk -F= -v name="${last%%=*}" '$1 == name && gsub(/\|/, " ") { print $2 }' <<<"$known")" ;;
    # Readline replaces only what follows the last = or colon.
    *) _kvfs_offer "$(grep -oE '^[a-z_]+=?' <<<"$known")" "${before##*[=:]}" ;;
    esac
    [[ ${COMPREPLY[0]-} != *= ]] || compopt -o nospace
}

_kvfs() {
    local cur prev words cword
    _init_completion -n =: || return
    if [[ $prev == -o ]]; then
        _kvfs_mount_option "$1"
    elif [[ $cur == -* ]]; then
        _kvfs_offer_options "$1"
    else
        _filedir
    fi
}

# Asks the cluster of the default configuration, briefly.
_kvctl_offer_snapshots() {
    _kvfs_offer "$(timeout 2 "$1" --json snapshot list 2>/dev/null | grep -oE '"name": ?"[A-Za-z0-9._-]+' | cut -d'"' -f4)"
}

_kvctl() {
    # shellcheck disable=SC2034 # _init_completion sets split
    local cur prev words cword split
    local command=() rest i
    _init_completion -s || return
    case $prev in
    --config | --token-file) _filedir; return ;;
    --mount) _filedir -d; return ;;
    --snapshot) _kvctl_offer_snapshots "$1"; return ;;
    --settle) return ;;
    --role) _kvfs_offer 'admin read-write read-only'; return ;;
    esac

    # One command a line. Each word typed selects among them, and is cut off.
    rest=$("$1" --help 2>/dev/null | sed -nE 's/^  (([a-z][a-z-]* )+).*/\1/p')
    for ((i = 1; i < cword; i++)); do
        [[ -n $rest && ${words[i]} != -* && ! ${words[i - 1]} =~ ^--(config|token-file)$ ]] || continue
        command+=("${words[i]}")
        rest=$(awk -v word="${words[i]}" '$1 == word { print $2 }' <<<"$rest")
    done
    if [[ $cur == -* ]]; then
        _kvfs_offer_options "$1" "${command[@]}"
    elif [[ -n $rest ]]; then
        _kvfs_offer "$(cut -d' ' -f1 <<<"$rest" | sort -u)"
    elif [[ ${command[*]} == bundle ]]; then
        _kvfs_offer "$(grep -soE '"id": ?"[A-Za-z0-9._-]+' cluster.json | cut -d'"' -f4)"
    elif [[ ${command[*]} == 'ring set' ]]; then
        _kvfs_offer 'replication_factor= virtual_nodes= hash= copy_rate='
        compopt -o nospace
    elif [[ ${command[*]} == 'snapshot schedule' ]]; then
        _kvfs_offer 'hourly= daily= weekly= off'
        [[ ${COMPREPLY[0]-} != *= ]] || compopt -o nospace
    elif [[ ${command[*]} == snapshot\ @(delete|restore) ]]; then
        _kvctl_offer_snapshots "$1"
    else
        _filedir
    fi
}

complete -F _kvctl kvctl
complete -F _kvfs kvfs
complete -F _kvnode kvnode
