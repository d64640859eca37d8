datadir = get_option('datadir')

install_man('man/umount.fuse.kvfs.8')

# umount(8) looks only in /sbin, which is /usr/sbin on most systems.
install_data('umount.fuse.kvfs', install_mode: 'rwxr-xr-x', install_dir: get_option('sbindir'))

# The man pages, the completion and the manual's reference come from the programs' tables of options.
fill_reference = executable('fill-reference', 'reference/completion.c', 'reference/describe.c', 'reference/main.c',
  'reference/man.c', 'reference/markdown.c', c_args: have_csi ? ['-DHAVE_CSI'] : [],
  dependencies: [csi_core, ctl_core, fs_core, node_core])
reference_files = []
csi_pages = ['kvfs-csi-plugin.8', 'kvfs-csi-provisioner.8', 'kvfs-csi-volumes.8']
if meson.can_run_host_binaries()
  foreach page : ['kvctl.1', 'kvfs.1', 'kvnode.1'] + (have_csi ? csi_pages : [])
    reference_files += custom_target(page, input: 'man' / page + '.in', output: page,
      command: [fill_reference, '@INPUT@'], capture: true, install: true,
      install_dir: get_option('mandir') / 'man' + page.split('.')[1])
  endforeach
  completions = datadir / 'bash-completion/completions'
  reference_files += custom_target('completion', input: 'completion.sh', output: 'kvfs',
    command: [fill_reference, '@INPUT@'], capture: true, install: true, install_dir: completions)
  foreach program : ['kvctl', 'kvnode']
    install_symlink(program, pointing_to: 'kvfs', install_dir: completions)
  endforeach
  option_tables = run_target('reference-options',
    command: [fill_reference, '--update',
      files('../docs/guide/trash.md', '../docs/operations/backups.md', '../docs/operations/configuration.md',
        '../docs/operations/kvctl.md')])
  log_events = run_target('reference-log-events',
    command: ['python3', '-B', files('reference/log_events.py'), '--update', meson.project_source_root()])
  alias_target('reference', option_tables, log_events)
else
  warning('A cross build needs an exe_wrapper to generate the man pages and the completion.')
endif

helperdir = get_option('prefix') / get_option('libexecdir') / 'kvfs'
install_data('systemd/kvfs-drain', 'systemd/kvfs-exclusive', 'systemd/kvfs-monitor', 'systemd/kvfs-move-failovers',
  install_mode: 'rwxr-xr-x', install_dir: helperdir)
meson.add_install_script('systemd/kvfs-move-failovers')
foreach unit : ['kvnode@.service', 'kvfs-drain@.service', 'kvfs-exclusive@.service', 'kvfs-failover@.service',
                'kvfs-monitor@.service'] + (have_csi ? ['kvfs-csi-plugin.service', 'kvfs-csi-provisioner.service'] : [])
  configure_file(input: 'systemd' / unit + '.in', output: unit,
    configuration: {'bindir': get_option('prefix') / get_option('bindir'), 'helperdir': helperdir},
    install_dir: get_option('unitdir'))
endforeach
install_data('systemd/kvnode.target', 'systemd/kvfs-standby@.service', install_dir: get_option('unitdir'))
install_data('systemd/kvfs-generator', install_mode: 'rwxr-xr-x',
  install_dir: import('fs').parent(get_option('unitdir')) / 'system-generators')
meson.add_install_script('systemd/kvfs-boot-copies', 'update')
# Also now, because without a terminal Meson 1.0 shows nothing of an install script.
find_others = [files('kvfs-other-installations'), 'source', get_option('prefix') / get_option('bindir')]
meson.add_install_script(find_others)
others = run_command(find_others, check: false).stderr()
if others != ''
  warning('This matters only if you install this build:\n' + others)
endif
install_data('systemd/sysusers.conf', rename: 'kvfs.conf', install_dir: 'lib/sysusers.d')
install_data('systemd/mnt-kv.mount', install_dir: datadir / 'doc/kvfs/examples')

if have_csi
  install_data('kubernetes/kvfs.yaml', install_dir: datadir / 'kvfs/kubernetes')
  install_data('systemd/kvfs-csi-enable-provisioner', install_mode: 'rwxr-xr-x', install_dir: get_option('sbindir'))
  install_man('man/kvfs-csi-enable-provisioner.8')
endif

install_subdir('monitoring', exclude_files: 'alerts_test.yml', install_dir: datadir / 'kvfs')
install_subdir('../docs', strip_directory: true, install_dir: datadir / 'doc/kvfs')
subdir('manual')
