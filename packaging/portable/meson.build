# -Dportable: replaces `linked` by static libraries, since the names of these change between distributions.
# What faces the network stays shared, so that it gets the system's security updates.
# debian/rules lists the same libraries, for their licences.

# Debian gives libcurl's symbols a version, and upstream none. Jansson's version depends on whether CMake built it.
# A stub has the name of its library, and comes before it, so the linker ignores the real one.
stubs = []
foreach name, library : {'curl': curl, 'jansson': jansson}
  stubs += meson.current_build_dir() / name + '.stub'
  run_command('stub.sh', library.get_variable('libdir') / 'lib@0@.so'.format(name), stubs[-1], cc.cmd_array(), check: true)
endforeach

# bzip2 has no pkg-config file.
bzip2_version = run_command('sh', '-c', 'grep -aoE "[0-9.]{5,}, [0-9]+-[A-Za-z]+-[0-9]+" "$("$@")"', 'sh',
  cc.cmd_array(), '-print-file-name=libbz2.a', check: true).stdout().split(',')[0]

# The name, the archive and the version of each.
static_libraries = {
  'kvnode': [
    ['RocksDB', 'rocksdb', dependency('rocksdb', method: 'pkg-config').version()],
    ['Snappy', 'snappy', dependency('snappy').version()],
    ['LZ4', 'lz4', dependency('liblz4').version()],
    ['zlib', 'z', dependency('zlib').version()],
    ['bzip2', 'bz2', bzip2_version],
    ['hiredis', 'hiredis', hiredis.version()],
  ],
  'kvfs': [['libfuse', 'fuse3', fuse3.version()]],
  'kvctl': [],
  'csi': have_csi ? [['protobuf-c', 'protobuf-c', protobuf_c.version()]] : [],
}

# Debian has no static ISA-L, and many systems have none at all. So kvnode brings a copy of the shared one.
isal_file = run_command('realpath', isal.get_variable('libdir') / 'libisal.so', check: true).stdout().strip()
install_data(isal_file, rename: 'libisal.so.2', install_dir: 'lib/kvfs')
kvnode_rpath = '$ORIGIN/../lib/kvfs'

foreach program, libraries : static_libraries
  lines = ''
  archives = []
  link_args = stubs
  foreach library : libraries
    lines += '@0@ @1@\\n'.format(library[0], library[2])
    archives += cc.find_library(library[1], static: true)
    # Otherwise the system's libcurl would call this zlib instead of its own.
    link_args += '-Wl,--exclude-libs=lib@0@.a'.format(library[1])
  endforeach
  if program == 'kvnode'
    lines += 'ISA-L @0@\\n'.format(isal.version())
    archives += [isal, zstd, cc.find_library('stdc++'), cc.find_library('m')]
  endif
  source = configure_file(input: 'linked.c.in', output: 'linked_@0@.c'.format(program), configuration: {'lines': lines})
  linked += {program: declare_dependency(sources: source, link_args: link_args, dependencies: archives)}
endforeach
