# Each fuzz_NAME.c is a program with libFuzzer's main(), and a test that runs it for a few seconds.
fuzz_lib = static_library('kvfuzz', 'grammar.c', 'net.c', 'sums.c', '../lib/sim/sim_trees.c',
  '../lib/models/sparse.c', dependencies: node_core)
fuzz_targets = [executable('make_seeds', 'make_seeds.c', link_with: fuzz_lib, dependencies: node_core)]

testbed_sources = ['../lib/unit/warming.c']
testbed_wraps = []
patterns = ['lib/testbed/testbed*.c', 'whole/sched/*.c', 'whole/net/*.c']
foreach entry : run_command(discover, patterns, check: true).stdout().split()
  fields = entry.split(',')
  testbed_sources += '..' / fields[0]
  foreach i : range(2, fields.length())
    testbed_wraps += '-Wl,--wrap=' + fields[i]
  endforeach
endforeach

foreach entry : run_command(discover, 'fuzz/fuzz_*.c', check: true).stdout().split()
  fields = entry.split(',')
  if fields[1] == 'csi' and not have_csi
    continue
  endif
  name = paths.stem(fields[0])
  link_args = []
  foreach i : range(2, fields.length())
    link_args += '-Wl,--wrap=' + fields[i]
  endforeach
  dependencies = {'node': [node_core, ctl_core], 'csi': [csi_core]}.get(fields[1], [fs_core, node_core])
  dependencies += fast_linker
  if fields[1] == 'testbed'
    # A library of its own, or the scheduler would also replace libFuzzer's threads and clocks.
    target = shared_library(name, name + '.c', testbed_sources, link_with: fuzz_lib,
      link_args: link_args + testbed_wraps, c_args: '-fsanitize=fuzzer-no-link', dependencies: dependencies)
    program = executable(name, 'scheduled.c', include_directories: root, link_with: target,
      link_args: '-fsanitize=fuzzer')
  else
    program = executable(name, name + '.c', link_with: fuzz_lib, link_args: link_args + '-fsanitize=fuzzer',
      c_args: '-fsanitize=fuzzer-no-link', dependencies: dependencies)
  endif
  fuzz_targets += program
  # No timeout: libFuzzer limits both the run and each input.
  test(name, bash, args: [files('run'), meson.project_build_root(), name.substring(5)],
    depends: [program, fuzz_targets[0]], suite: 'fuzz', timeout: 0)
endforeach
alias_target('fuzz', fuzz_targets)
