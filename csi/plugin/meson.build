generated = custom_target('csi-messages', input: 'messages.proto', output: ['messages.pb-c.c', 'messages.pb-c.h'],
  command: [protoc, '--proto_path=' + meson.project_source_root(), '--c_out=' + meson.project_build_root(),
    meson.current_source_dir() / 'messages.proto'])
# The generated code casts const away, so it is compiled without our warnings.
csi_messages = declare_dependency(sources: generated[1],
  link_with: static_library('kvcsimessages', generated, c_args: '-w', include_directories: root,
    dependencies: protobuf_c_headers))

plugin_sources = files(
  '../host/child.c',
  '../host/mount_table.c',
  '../host/mounting.c',
  'admission.c',
  'containers.c',
  'fs_group.c',
  'heartbeat.c',
  'keeper.c',
  'launcher.c',
  'log_line.c',
  'loss.c',
  'maintenance.c',
  'mount_name.c',
  'node.c',
  'options.c',
  'paths.c',
  'probe.c',
  'publishing.c',
  'record.c',
  'recovery.c',
  'request.c',
  'services.c',
  'staging.c',
  'volumes.c',
)
