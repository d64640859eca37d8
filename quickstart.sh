#!/bin/bash
# quickstart.sh - builds kvfs, starts the nodes of cluster.json with their data in ./data, and mounts ./mnt.
#   The first node also serves S3, 1000 ports above its own. Without FUSE, it starts only the nodes.
#   In a sandbox that hides which user connects, the cluster requires a token.
# quickstart.sh join ID HOST:PORT - starts one more node, which waits for `kvctl node add`.
# quickstart.sh kill ID - ends a node with SIGKILL, as in a crash.
# quickstart.sh stop - unmounts and stops all of it; the data stays.
set -eu
cd "$(dirname "$(realpath "$0")")"
top=$PWD
limit=30 # seconds that starting or stopping one process may take
config=cluster.json
[ ! -e data/admin.token ] || config=data/cluster.json

# The ids of cluster.json and of the nodes that joined. (kvnode checks the file; this only has to find the names.)
node_ids() {
    {
        grep -o '"id"[[:space:]]*:[[:space:]]*"[^"]*"' cluster.json | sed 's/.*"\([^"]*\)"$/\1/'
        compgen -G 'data/*.join' | sed 's|^data/||; s|\.join$||'
    } | sort -u
}

# A field of each node of cluster.json, or of the first.
each_node() { grep -o "\"$1\"[[:space:]]*:[[:space:]]*\"[^\"]*" cluster.json | sed 's/.*"//'; }
first_node() { each_node "$1" | head -n 1; }
s3_addr() {
    local addr
    addr=$(first_node addr)
    echo "${addr%:*}:$((${addr##*:} + 1000))"
}

# The pid of a program of ours with exactly these arguments at its end; nothing when it does not run.
pid_of() {
    pgrep -f "/build/$1 " | while read -r pid; do
        if [[ $(tr '\0' ' ' 2>/dev/null <"/proc/$pid/cmdline") == "$top/build/$1 "*"$2"* ]]; then
            echo "$pid"
            break
        fi
    done
}
node_pid() { pid_of node/kvnode "--id $1 "; }
mount_pid() { pid_of fs/kvfs "$top/mnt"; }

# Waits until this process has ended (pidwait takes its pid from a file).
wait_end() {
    local status=0
    echo "$1" >data/stopping.pid
    timeout $limit pidwait -F data/stopping.pid || status=$?
    rm -f data/stopping.pid
    [ $status -ne 124 ] || { echo "process $1 does not end" >&2; return 1; } # 1: it was gone already
}

stop_nodes() {
    local id pid
    for id; do
        pid=$(node_pid "$id")
        [ -n "$pid" ] || continue
        kill "$pid"
        wait_end "$pid"
        echo "$id has stopped"
    done
}

kill_node() {
    local pid
    pid=$(node_pid "$1")
    [ -n "$pid" ] || { echo "$1 does not run" >&2; exit 1; }
    kill -9 "$pid"
    wait_end "$pid"
    echo "$1 was killed"
}

# Writes data/cluster.json, which is cluster.json with tokens, and uses it from now on.
require_tokens() {
    local name auth
    for name in node admin; do
        [ -s data/$name.token ] || (umask 077; od -An -N32 -tx1 /dev/urandom | tr -d ' \n' >data/$name.token)
    done
    (umask 077; echo "Authorization: Bearer $(<data/admin.token)" >data/header)
    auth="\"admin_sha256\": \"$(sha256sum <data/admin.token | cut -d' ' -f1)\""
    auth+=', "node_token_file": "node.token", "token_file": "admin.token"'
    sed "0,/{/s//{\"auth\": {$auth},/" cluster.json >data/cluster.json
    config=data/cluster.json
}
has_tokens() { [ $config != cluster.json ]; }

# If a node fails, those in `started` stop too, since they would not notice a corrected cluster.json.
started=()
start_node() {
    local id=$1 log=data/$1.log join=${2-} s3= pid
    [ "$id" != "$(first_node id)" ] || s3=$(s3_addr)
    [ -n "$join" ] || [ ! -f "data/$id.join" ] || join=$(<"data/$id.join")
    pid=$(node_pid "$id")
    if [ -n "$pid" ]; then
        echo "$id already runs (pid $pid)"
        return
    fi
    : >"$log"
    setsid "$top/build/node/kvnode" --config $config --id "$id" --data "data/$id" ${join:+--join "$join"} \
        ${s3:+--s3 "$s3"} >>"$log" 2>&1 </dev/null &
    pid=$!
    started+=("$id")
    # Ready is a line of the log. Should the process end first, so does tail.
    exec 3< <(exec tail -n +1 --pid=$pid -s 0.1 -f "$log")
    local follower=$!
    if ! timeout $limit grep -q -m1 ' listening ' <&3; then
        if ! has_tokens && [ -z "$join" ] && grep -q "cannot tell its clients' users" "$log"; then
            echo "This sandbox hides which user connects to a node, so the cluster will require a token."
            require_tokens
            start_node "$id"
            return
        fi
        echo "$id did not start:" >&2
        tail -n 5 "$log" >&2
        stop_nodes "${started[@]}"
        if [ -z "$join" ] && grep -q 'in use' "$log"; then
            echo "Give $id another port in cluster.json, and run ./quickstart.sh again." >&2
        fi
        exit 1
    fi
    kill $follower 2>/dev/null || true
    exec 3<&-
    [ -z "$join" ] || echo "$join" >"data/$id.join"
    echo "$id runs (pid $pid, log $log)"
}

# A mount whose process was killed stays behind, and answers nothing but that.
drop_dead_mount() {
    if LC_ALL=C stat mnt 2>&1 | grep -q "not connected"; then
        fusermount3 -u -z mnt
        echo "mnt was left behind by a process that was killed; it is unmounted"
    fi
}

# Prints why this system cannot mount, and the remedy. Prints nothing if it knows no reason.
fuse_problem() {
    local cap_sys_admin=21 capabilities
    capabilities=$(sed -n 's/^CapBnd:\t//p' /proc/self/status)
    if [ ! -c /dev/fuse ]; then
        echo "kvfs cannot mount here, because /dev/fuse is missing. On a host, run \`modprobe fuse\` as root."
    elif ! (: <>/dev/fuse) 2>/dev/null; then
        echo "kvfs cannot mount here, because you may not open /dev/fuse. On a host, run \`chmod 666 /dev/fuse\` as root."
    elif ! ((0x$capabilities >> cap_sys_admin & 1)); then
        echo "kvfs cannot mount here, because no process can get the capability SYS_ADMIN."
    else
        return 0
    fi
    echo "A container needs: --device /dev/fuse --cap-add SYS_ADMIN --security-opt apparmor=unconfined"
}

build() {
    local ninja=(ninja -C build node/kvnode fs/kvfs ctl/kvctl) compiler output
    bash deps.sh build
    if [ ! -f build/build.ninja ]; then
        compiler=$(bash deps.sh --compiler)
        output=$(env ${compiler:+"CC=$compiler"} meson setup build -Dtests=false 2>&1) || { echo "$output" >&2; exit 1; }
    fi
    [[ $("${ninja[@]}" -n) != *"no work to do"* ]] || return 0
    echo "Building kvfs. The first build takes a few minutes."
    # Only on a terminal does ninja keep its progress to one line.
    [[ -t 1 && ${TERM:-dumb} != dumb ]] || ninja+=(--quiet)
    "${ninja[@]}"
}

mount_cluster() {
    if mountpoint -q mnt; then
        echo "mnt is already mounted"
    else
        mkdir -p mnt && "$top/build/fs/kvfs" "$top/$config" "$top/mnt" && echo "mnt is mounted"
    fi
}

# Without the directory, a write to mnt/ fails instead of going to the local disk.
remove_mount_point() {
    [ ! -d mnt ] || rmdir mnt 2>/dev/null || echo "mnt is a local directory: its files are not in kvfs"
}

print_addresses() {
    cat <<END

Status page: http://$(first_node addr)/
S3 endpoint: http://$(s3_addr), with any key (see docs/guide/s3.md)

END
}

end_with_tokens() {
    cat <<END

Status page: http://$(first_node addr)/, with the token in data/admin.token
S3 endpoint: http://$(s3_addr)

$1
Each request needs the token. So give curl and kvctl these options, also in the tutorial:
    echo hello | curl -sH @data/header -T - $(first_node addr)/kv/greeting
    curl -sH @data/header $(each_node addr | head -n 2 | tail -n 1)/kv/greeting
Create keys for S3:
    build/ctl/kvctl --config $config token create s3 --s3
Stop the nodes:
    ./quickstart.sh stop
END
}

end_with_mount() {
    if has_tokens; then
        end_with_tokens "The files are in mnt."
        return
    fi
    print_addresses
    cat <<END
Try these, or follow docs/guide/tutorial.md:
    echo hello > mnt/greeting; cat mnt/greeting; ls -la mnt
    curl $(each_node addr | head -n 2 | tail -n 1)/kv/greeting
    curl -T README.md $(each_node addr | tail -n 1)/kv/readme; ls -l mnt
    curl $(first_node addr)/replicas/greeting
    ./quickstart.sh stop
END
}

end_without_mount() {
    remove_mount_point
    if has_tokens; then
        end_with_tokens "$1"$'\n\nNothing is mounted, but the nodes are running.'
        return
    fi
    print_addresses
    cat <<END
$1

Nothing is mounted, but the nodes are running. Try HTTP:
    echo hello | curl -sT - $(first_node addr)/kv/greeting
    curl -s $(each_node addr | head -n 2 | tail -n 1)/kv/greeting
Make an S3 bucket, store an object, and read it:
    curl -sX PUT $(s3_addr)/notes
    curl -sT cluster.json $(s3_addr)/notes/cluster.json
    curl -s $(s3_addr)/notes/cluster.json
Stop the nodes:
    ./quickstart.sh stop
END
}

start() {
    local problem
    problem=$(fuse_problem)
    [ -z "$problem" ] || printf '%s\nContinuing without a mount: HTTP and S3 will work.\n\n' "$problem"
    build
    drop_dead_mount
    mkdir -p data
    ! has_tokens || require_tokens # cluster.json may have changed
    for id in $(node_ids); do
        start_node "$id"
    done
    if [ -n "$problem" ]; then
        end_without_mount "$problem"
    elif mount_cluster; then
        end_with_mount
    else
        end_without_mount "Mounting failed, with the error above. See docs/guide/troubleshooting.md."
        exit 1
    fi
}

stop() {
    local pid
    pid=$(mount_pid)
    drop_dead_mount
    if mountpoint -q mnt 2>/dev/null; then
        umount mnt 2>/dev/null || fusermount3 -u mnt
        echo "mnt is unmounted"
    fi
    [ -z "$pid" ] || wait_end "$pid"
    remove_mount_point
    stop_nodes $(node_ids)
}

case ${1:-start}/$# in
start/*) start ;;
join/3) start_node "$2" "$3" ;;
kill/2) kill_node "$2" ;;
stop/*) stop ;;
*) echo "usage: quickstart.sh [stop | kill ID | join ID HOST:PORT]" >&2; exit 2 ;;
esac
