protobuf_c_headers = protobuf_c.partial_dependency(compile_args: true)
subdir('plugin')
subdir('provisioner')

csi_deps = [common, nghttp2, protobuf_c_headers, csi_messages]
csi_lib = static_library('kvcsi', 'base/command_line.c', 'base/kvfs_client.c', 'base/kvfs_path.c', 'base/ledger.c',
  'base/volume.c', 'grpc/server.c', 'grpc/session.c', 'volumes/inventory.c', 'volumes/options.c',
  plugin_sources, provisioner_sources, dependencies: csi_deps)
csi_core = declare_dependency(link_with: csi_lib, dependencies: [csi_deps, protobuf_c])

foreach name : ['plugin', 'provisioner', 'volumes']
  csi_programs += executable('kvfs-csi-' + name, name / 'main.c', link_with: csi_lib,
    dependencies: [linked['csi'], csi_deps], install: true)
endforeach
