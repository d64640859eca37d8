ctl_lib = static_library('kvctlcore',
  'command.c',
  'connection.c',
  'output.c',
  'progress.c',
  'upgrade.c',
  dependencies: common)
ctl_core = declare_dependency(link_with: ctl_lib, dependencies: common)

kvctl = executable('kvctl', 'main.c', dependencies: ctl_core, install: true)
