# Tests are found by file name. After adding a file or a __wrap_ function, run
# `meson setup --reconfigure BUILDDIR`.

preloads = []
lib_sources = {'node': [], 'testbed': ['lib/unit/warming.c']} # both libraries need it
testbed_link_args = []
foreach entry : run_command(discover, 'lib/*/*.c', check: true).stdout().split()
  fields = entry.split(',')
  source = fields[0]
  kind = fields[1]
  if kind == 'preload'
    # Not instrumented: these libraries are called before the sanitizers have started.
    # Not fortified: they define the functions that fortified headers replace.
    name = paths.stem(source)
    preloads += shared_library(name == 'disk_shim' ? 'kvdisk' : name, source, include_directories: root,
      dependencies: cc.find_library('dl', required: false), override_options: ['b_sanitize=none'],
      c_args: '-U_FORTIFY_SOURCE')
  else
    lib_sources += {kind: lib_sources[kind] + [source]}
  endif
  foreach i : range(2, kind == 'testbed' ? fields.length() : 2)
    testbed_link_args += '-Wl,--wrap=' + fields[i]
  endforeach
endforeach

sanitized = get_option('b_sanitize') != 'none'
test_env = {
  'KVNODE': meson.project_build_root() / 'node/kvnode',
  'KVFS': meson.project_build_root() / 'fs/kvfs',
  'KVCTL': meson.project_build_root() / 'ctl/kvctl',
  'KVFS_FATAL_TRANSITIONS': '1',
  'PYTHONPATH': ':'.join(meson.current_source_dir() / 'lib', meson.current_source_dir() / 'explore'),
  'KVFS_TEST_SANITIZED': sanitized ? '1' : '',
  'ASAN_OPTIONS': 'abort_on_error=1:detect_leaks=1:quarantine_size_mb=32',
  'UBSAN_OPTIONS': 'halt_on_error=1:print_stacktrace=1',
  'MALLOC_PERTURB_': '0', # meson's default makes malloc touch every page of a large buffer
}
# Meson's timeouts only catch hangs.
defaults = {'env': test_env, 'workdir': meson.project_source_root(), 'depends': preloads}

test_programs = {'sim': [], 'unit': [], 'tools': []}
python = find_program('python3')
subdir('whole')

test_deps = {
  'node': declare_dependency(dependencies: [node_core, ctl_core, cmocka],
    link_args: '-Wl,--wrap=stage_for_write', # defined in lib/stores/flat_writer.c
    link_with: static_library('kvtest', lib_sources['node'], dependencies: [node_core, cmocka])),
  'fs': declare_dependency(dependencies: [fs_core, cmocka]),
  'csi': declare_dependency(dependencies: [csi_core, cmocka]),
  # Linked whole, because the libraries after it call its __wrap_ functions.
  'testbed': declare_dependency(dependencies: [whole_base, fs_core, cmocka], link_args: testbed_link_args,
    link_whole: static_library('kvtestbed', lib_sources['testbed'], dependencies: [fs_core, node_core, cmocka])),
}

foreach entry : run_command(discover, 'sim/*.c', 'unit/test_*.c', check: true).stdout().split()
  fields = entry.split(',')
  if fields[1] == 'csi' and not have_csi
    continue
  endif
  name = paths.stem(fields[0])
  suite = paths.parent(fields[0])
  link_args = suite == 'sim' ? ['-Wl,--wrap=log_event'] : [] # defined in lib/sim/sim_trace.c
  foreach i : range(2, fields.length())
    link_args += '-Wl,--wrap=' + fields[i]
  endforeach
  # Most unit tests take longer to optimize than to run.
  program = executable(name, fields[0], dependencies: [test_deps[fields[1]], fast_linker], link_args: link_args,
    override_options: suite == 'unit' ? ['optimization=0'] : [])
  test_programs += {suite: test_programs[suite] + [program]}
  if name in ['test_power', 'test_store_damage', 'test_features'] # Python tests run these
    test_programs += {'tools': test_programs['tools'] + [program]}
  endif
  test(name, program, suite: suite, timeout: 600, kwargs: defaults)
endforeach

# tests/runner/ says which of these each tier runs, and on which build.
alias_target('unit', test_programs['unit'], preloads)
alias_target('sim', test_programs['sim'])
packaged = sanitized ? [] : reference_files # for the suite `package`; building them runs a program
alias_target('programs', kvnode, kvfs, kvctl, csi_programs, preloads, packaged, test_programs['tools'])

# Debian's pytest-3 runs with Debian's Python, which sees the packages that deps.sh installs.
pytest = find_program('pytest-3', 'pytest', required: false)
pytest_command = (pytest.found() ? [pytest.full_path()] : ['python3', '-m', 'pytest']) + ['-rpsxfE']
env = find_program('env')
scripts = run_command(discover, '*/test_*.py', check: true)
defaults += {'depends': [kvnode, kvfs, kvctl, csi_programs, preloads, packaged, test_programs['tools']]}
foreach entry : scripts.stdout().split()
  script = entry.split(',')[0]
  name = paths.stem(script).substring(5)
  suite = paths.parent(script)
  if suite == 'csi' and not have_csi
    continue
  endif
  # Those that sit through outages, or build an earlier release or the Debian package, get longer.
  timeout = {'apps': 900, 'cases': 900, 'compat': 900, 'package': 3600}.get(suite, 600)
  how = {
    'suite': suite,
    'timeout': {'nemesis': 900, 'page_files': 1200, 'small_mounts': 1200}.get(name, timeout),
  }
  if suite == 'whole'
    how += {'depends': sim_whole}
  endif
  command = entry.split(',')[1] == 'pytest' ? pytest_command : [python.full_path()]
  test(script, env, args: [command, files(script)], kwargs: defaults + how)
endforeach

test('tidy', bash, args: files('tidy.sh'), suite: 'lint', timeout: 300, kwargs: defaults)
test('layers', python, args: [files('layers.py'), meson.project_build_root()], suite: 'lint',
  timeout: 300, kwargs: defaults)
test('lint', bash, args: [files('lint.sh'), '--no-analyzer'], suite: 'lint', timeout: 900, kwargs: defaults)
test('analyzer', bash, args: files('lint.sh'), suite: 'lint', timeout: 3600, kwargs: defaults)
