ctl_lib = static_library('kvctlcore',
  'archive/member.c',
  'archive/reader.c',
  'archive/writer.c',
  'backup.c',
  'command.c',
  'connection.c',
  'destination.c',
  'diagnosis.c',
  'download.c',
  'output.c',
  'progress.c',
  'restore.c',
  'status.c',
  'survey.c',
  'upgrade.c',
  'upload.c',
  'window.c',
  dependencies: [common, libarchive])
ctl_core = declare_dependency(link_with: ctl_lib, dependencies: [common, libarchive])

kvctl = executable('kvctl', 'main.c', dependencies: ctl_core, install: true)
