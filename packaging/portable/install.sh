#!/bin/sh
# install.sh [install|remove] - installs or upgrades kvfs in /usr/local, from the archive that has this script,
# or removes it. It never changes the nodes' data or the configuration, and an upgrade restarts no node or mount.
set -eu
umask 022
export LC_ALL=C
unset DESTDIR # the helpers would follow it
top=$(dirname "$(realpath "$0")")
prefix=/usr/local
list=$prefix/share/kvfs/installed-files
helper=/sbin/umount.fuse.kvfs # umount(8) looks only there

refuse() {
    printf 'install.sh: %s\nNothing was changed.\n' "$*" >&2
    exit 1
}

has() { command -v "$1" >/dev/null; }
has_systemd() { [ -d /run/systemd/system ]; }
archive_files() { (cd "$top/files" && find . ! -type d | cut -c 3- | sort); }
installed_files() { [ ! -e $list ] || cat $list; }

check_system() {
    [ -e "$top/built-for" ] || refuse "$top is not an unpacked archive of a release"
    read -r machine glibc_min <"$top/built-for"
    [ "$(uname -m)" = "$machine" ] || refuse "this archive is for $machine, but this machine is $(uname -m)"
    glibc=$(getconf GNU_LIBC_VERSION 2>/dev/null) || refuse "kvfs needs glibc $glibc_min or later, but this system has no glibc"
    printf '%s\n' "$glibc_min" "${glibc#glibc }" | sort -CV ||
        refuse "kvfs needs glibc $glibc_min or later, but this system has $glibc"
    missing=$(ldd "$top"/files/bin/* 2>/dev/null | sed -n 's/^[[:space:]]*\(.*\) => not found$/\1/p' | sort -u | paste -sd ' ')
    [ -z "$missing" ] || refuse "please install these libraries first: $missing"
    # The loader names a library that is too old, or a function that it lacks.
    for program in "$top"/files/bin/*; do
        output=$(LD_BIND_NOW=1 "$program" --version 2>&1) || refuse "${program##*/} cannot run here: $output"
    done
    [ ! -e /usr/bin/kvnode ] ||
        refuse "/usr/bin/kvnode exists. Upgrade that installation, or remove it first, which keeps its data and configuration:
'apt-get remove kvfs' removes the package, and 'ninja uninstall' in its build directory one from source."
    [ -w /etc ] || { [ -d /etc/kvfs ] && getent passwd kvfs >/dev/null; } ||
        refuse "/etc is read-only; please create /etc/kvfs and the user kvfs first"
    getent passwd kvfs >/dev/null || has systemd-sysusers || has useradd ||
        refuse "please create the user kvfs first; this system has neither systemd-sysusers nor useradd"
}

# Reads paths below the prefix. Of their directories, only those of kvfs go.
remove_files() {
    while IFS= read -r file; do
        rm -f "$prefix/$file"
        while case $file in */kvfs/*) file=${file%/*} ;; *) false ;; esac; do
            rmdir "$prefix/$file" 2>/dev/null || break
        done
    done
}

stage_files() {
    archive_files | while IFS= read -r file; do
        from=$top/files/$file to=$prefix/$file.kvfs-new
        if [ -L "$from" ]; then
            mkdir -p "${to%/*}" && ln -sfn "$(readlink "$from")" "$to"
        elif [ -x "$from" ]; then
            install -D -m 755 "$from" "$to"
        else
            install -D -m 644 "$from" "$to"
        fi || exit
    done
}

# All files are copied before any is replaced, so a full disk leaves the old version whole. Each is then renamed,
# so running programs keep theirs. The list names the files of both versions meanwhile: an interruption loses none.
replace_files() {
    if ! stage_files || ! { installed_files && archive_files; } | sort -u >$list.kvfs-new; then
        { archive_files && echo "${list#"$prefix"/}"; } | sed 's/$/.kvfs-new/' | remove_files
        refuse "cannot write to $prefix"
    fi
    sync -f $list.kvfs-new
    mv $list.kvfs-new $list
    archive_files | while IFS= read -r file; do
        mv -fT "$prefix/$file.kvfs-new" "$prefix/$file"
    done
    archive_files | comm -13 - $list | remove_files
    archive_files >$list.kvfs-new
    mv $list.kvfs-new $list
}

# `meson install` uses the same paths, but does not compress the man pages.
report_source_installation() {
    ! $was_from_source || echo "This replaces the installation from source in $prefix. Do not run its 'ninja uninstall'."
    pages=$(archive_files | sed -n "s|^\(share/man/.*\)\.gz\$|$prefix/\1|p" | xargs -r ls -d 2>/dev/null | paste -sd ' ')
    [ -z "$pages" ] || echo "To remove the man pages of the installation from source, run: rm $pages"
}

install_kvfs() {
    check_system
    was_from_source=false
    [ -e $list ] || [ ! -e $prefix/bin/kvnode ] || was_from_source=true
    replace_files
    $prefix/libexec/kvfs/kvfs-boot-copies update
    [ -e $helper ] || ln -sf $prefix$helper $helper 2>/dev/null ||
        echo "Cannot create $helper, so umount will not wait for a write-behind mount. Run 'kvfs --sync' before it."
    mkdir -p /etc/kvfs
    if has systemd-sysusers; then
        systemd-sysusers $prefix/lib/sysusers.d/kvfs.conf
    elif ! getent passwd kvfs >/dev/null; then
        useradd --system --user-group --home-dir /var/lib/kvfs --no-create-home --shell /usr/sbin/nologin kvfs
    fi
    $prefix/libexec/kvfs/kvfs-move-failovers
    if has_systemd; then
        systemctl daemon-reload
        systemctl try-restart kvfs-csi-plugin.service kvfs-csi-provisioner.service
    fi
    has fusermount3 || echo "To mount a cluster on this machine, also install fuse3."
    has chattr || echo "To let kvctl protect a mount point, also install chattr, from e2fsprogs."
    [ -e /etc/mime.types ] || echo "To serve files with the types of their extensions, also install /etc/mime.types."
    report_source_installation
    $prefix/libexec/kvfs/kvfs-other-installations archive $prefix/bin
    echo "Installed $($prefix/bin/kvfs --version | head -n 1) in $prefix. Running nodes and mounts keep their version."
    echo "Continue with $prefix/share/doc/kvfs/operations/deploy.md, or upgrading.md beside it."
}

# A mount could no longer store its changes without the nodes and the helper of umount(8).
stop_kvfs() {
    mounts=$(findmnt --raw --noheadings --types fuse.kvfs --output TARGET | paste -sd ' ')
    [ -z "$mounts" ] || refuse "please unmount these first: $mounts"
    if has_systemd; then
        systemctl stop system-kvnode.slice kvfs-csi-plugin.service kvfs-csi-provisioner.service || true
    fi
}

# These stay, as after the removal of the package, so that the next installation starts what this one did.
report_boot_settings() {
    settings=$(find /etc/systemd/system -type l \( -name 'kvnode@*' -o -name 'kvfs-*' \) -path '*.wants/*' 2>/dev/null || true
        grep -HsE '^[^#]*(fuse\.kvfs|kvfs#)' /etc/fstab || true)
    [ -z "$settings" ] || printf '%s\n' "Unless you install kvfs again, remove these links and lines too:" "$settings"
}

remove_kvfs() {
    [ -e $list ] || refuse "this script has not installed kvfs: $list does not exist"
    [ -e /usr/bin/kvnode ] || stop_kvfs
    [ ! -e $prefix/libexec/kvfs/kvfs-boot-copies ] || $prefix/libexec/kvfs/kvfs-boot-copies remove
    [ "$(readlink $helper)" != $prefix$helper ] || rm $helper || true # /usr may be read-only by now
    remove_files <$list
    echo "${list#"$prefix"/}" | remove_files
    ! has_systemd || systemctl daemon-reload
    echo "Removed kvfs. Its data, its configuration and the user kvfs remain."
    if [ -e /usr/bin/kvnode ]; then
        echo "Restart the nodes, the mounts and the Kubernetes driver, so that they run the programs in /usr/bin."
    else
        report_boot_settings
    fi
}

case $#:${1:-} in
0: | 1:install) action=install_kvfs ;;
1:remove) action=remove_kvfs ;;
*)
    echo 'usage: install.sh [install|remove]' >&2
    exit 2
    ;;
esac
[ "$(id -u)" = 0 ] || refuse "please run this as root"
$action
