lowdown = find_program('lowdown', required: false)
if lowdown.found()
  reference_files += custom_target('kvfs.7', input: '../../docs/guide/mount.md', output: 'kvfs.7',
    command: [find_program('python3'), files('man_page.py'), lowdown, '@INPUT@'], capture: true, install: true,
    install_dir: get_option('mandir') / 'man7')
endif

mkdocs = find_program('mkdocs', required: get_option('site'))
if mkdocs.found()
  # The target is always stale, because only MkDocs finds out which files the site includes.
  custom_target('site', input: '../../mkdocs.yml', output: 'html', build_always_stale: true,
    command: [mkdocs, 'build', '--config-file', '@INPUT@', '--site-dir', meson.current_build_dir() / 'html'],
    env: {'PYTHONDONTWRITEBYTECODE': '1'}, install: true, install_dir: datadir / 'doc/kvfs')
endif
