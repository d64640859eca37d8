#!/bin/bash
# libfuse-source.sh DIRECTORY ARCHITECTURE - downloads the source package of the installed libfuse, from apt's sources,
# as DIRECTORY/libfuse-VERSION-source.tar. The LGPL asks a release to offer it beside the programs.
set -eu -o pipefail
out=$(realpath "$1")
version=$(dpkg-query --show --showformat='${source:Version}' "libfuse3-dev:$2")
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
mkdir -p "$work/lists/partial" "$work/libfuse-$version-source"
sed -n 's/^deb /deb-src /p' /etc/apt/sources.list >"$work/sources.list"
apt=(apt-get -qq -o Acquire::Retries=3 -o APT::Sandbox::User=root -o Dir::Cache="$work" -o Dir::State::Lists="$work/lists"
     -o Dir::Etc::SourceList="$work/sources.list" -o Dir::Etc::SourceParts=-)
"${apt[@]}" update --error-on=any
(cd "$work/libfuse-$version-source" && "${apt[@]}" source --download-only "fuse3=$version")
tar -C "$work" --sort=name -cf "$out/libfuse-$version-source.tar" "libfuse-$version-source"
