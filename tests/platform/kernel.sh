#!/bin/bash
# kernel.sh SERIES COMMAND... - runs a command on Debian's Linux of that series, such as 6.1, under qemu's software
# emulation, with one processor and no network card. The guest sees this machine's files read-only, has our
# environment and working directory, and an empty ext4 as $TMPDIR. Kernels are cached in build-images/.
set -euo pipefail
[ $# -gt 1 ] || { echo "usage: tests/platform/kernel.sh SERIES COMMAND..." >&2; exit 2; }
series=$1
shift
top=$(realpath "$(dirname "$(realpath "$0")")/../..")
image=${KVTEST_IMAGES:-$top/build-images}/linux-$series
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
PATH=$PATH:/usr/sbin

# Leaves the kernel, and the modules that the guest needs in the order of their dependencies.
make_image() {
    local package version n=10
    package=$(apt-cache pkgnames "linux-image-$series." | grep -E '[0-9]-amd64$' | sort -V | tail -n 1) ||
        { echo "# skipped: all tests: apt has no Linux $series for amd64"; exit 77; }
    version=${package#linux-image-}
    (cd "$work" && apt-get download -qq "$package" 2>/dev/null && dpkg -x ./*.deb unpacked)
    [ -e "$work/unpacked/lib" ] || ln -s usr/lib "$work/unpacked/lib"
    depmod -b "$work/unpacked" "$version"
    mkdir -p "$image.$$/modules"
    cp "$work/unpacked/boot/vmlinuz-$version" "$image.$$/vmlinuz"
    modprobe -d "$work/unpacked" -S "$version" --show-depends -a virtio_pci virtio_blk 9pnet_virtio 9p crc32c_generic \
        ext4 fuse overlay | awk '$1 == "insmod" && !seen[$2]++ { print $2 }' | while read -r module; do
        xz -dcf "$module" >"$image.$$/modules/$n.ko"
        n=$((n + 1))
    done
    mv "$image.$$" "$image"
}
[ -d "$image" ] || make_image

mkdir -p "$work/initrd/root"
cp -r "$image/modules" "$(command -v busybox)" "$work/initrd/"
{
    export -p
    # The guest writes to a terminal. With pytest's colours, the runner would find no result in the output.
    printf 'export PY_COLORS=0 TMPDIR=/run/tmp PYTHONDONTWRITEBYTECODE=1\ncd %q && ' "$PWD"
    printf '%q ' "$@"
} >"$work/initrd/command"
cat >"$work/initrd/init" <<'INIT'
#!/busybox sh
/busybox mkdir /bin && /busybox --install -s /bin
for module in /modules/*; do insmod "$module"; done
mount -t 9p -o trans=virtio,cache=loose,msize=512000,ro host /root
mount -t devtmpfs dev /root/dev
mount -t proc proc /root/proc
mount -t sysfs sys /root/sys
mount -t cgroup2 cgroup2 /root/sys/fs/cgroup
mount -t fusectl fusectl /root/sys/fs/fuse/connections
mount -t tmpfs run /root/run
mkdir -m 1777 /root/dev/shm /root/run/tmp
mkdir /root/dev/pts && mount -t devpts pts /root/dev/pts
mount -t ext4 /root/dev/vda /root/run/tmp && chmod 1777 /root/run/tmp
ln -s /proc/self/fd /root/dev/fd
ln -s fd/0 /root/dev/stdin && ln -s fd/1 /root/dev/stdout && ln -s fd/2 /root/dev/stderr
ip link set lo up
cp /command /busybox /root/run/
exec switch_root /root /bin/sh -c 'bash /run/command; echo "guest status $?"; /run/busybox poweroff -f'
INIT
chmod +x "$work/initrd/init"
(cd "$work/initrd" && find . | cpio --quiet -o -H newc) >"$work/initrd.cpio"
truncate -s 40G "$work/disk"
mkfs.ext4 -q -O ^has_journal "$work/disk"

# With -icount the guest's clock counts a nanosecond for each instruction, and runs in real time only while it is idle.
# So timeouts and leases hold as on a slow machine, however slow the emulation is. Newer processors emulate more slowly.
qemu-system-x86_64 -accel tcg -icount shift=0 -cpu Nehalem -m 4G -nic none -display none -serial stdio -no-reboot \
    -virtfs local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap \
    -drive "file=$work/disk,format=raw,if=virtio,cache=unsafe" -kernel "$image/vmlinuz" -initrd "$work/initrd.cpio" \
    -append 'console=ttyS0 quiet loglevel=3 panic=-1 mitigations=off' </dev/null |
    sed -u 's/\r$//' | tee "$work/output"
status=$(sed -n 's/^guest status //p' "$work/output")
exit "${status:-1}"
