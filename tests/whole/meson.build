# The linker takes a function from these files before it looks at the product's libraries. That
# replaces whole files, such as transport_http.c. Single functions are replaced by their __wrap_.
whole_sources = {}
whole_link_args = {}
foreach part, patterns : {
  'base': ['whole/sched/*.c', 'whole/net/*.c'],
  'rest': ['whole/*.c', 'whole/checks/*.c', 'whole/faults/*.c', 'whole/kernel/*.c', 'whole/machines/*.c',
           'whole/invariants/*.c', 'whole/pairs/*.c', 'whole/report/*.c', 'whole/trees/*.c', 'whole/workloads/*.c'],
}
  sources = []
  link_args = []
  foreach entry : run_command(discover, patterns, check: true).stdout().split()
    fields = entry.split(',')
    sources += files('..' / fields[0])
    foreach i : range(2, fields.length())
      link_args += '-Wl,--wrap=' + fields[i]
    endforeach
  endforeach
  whole_sources += {part: sources}
  whole_link_args += {part: link_args}
endforeach

# The scheduler and the network.
whole_base = declare_dependency(dependencies: node_core, link_args: whole_link_args['base'],
  link_whole: static_library('kvwholebase', whole_sources['base'], dependencies: node_core))

whole_programs = []
foreach name, source : {'kvnode': 'node/main.c', 'kvfs': 'fs/main.c', 'kvctl': 'ctl/main.c'}
  whole_programs += static_library('whole_' + name, meson.project_source_root() / source,
    c_args: ['-Dmain=' + name + '_main', '-Wno-missing-prototypes'], dependencies: [common, fuse3_headers])
endforeach
# The pump keeps a thread-local variable across waits; see sched/vt.c.
whole_programs += static_library('whole_pump', meson.project_source_root() / 'fs/ops/ops_pump.c',
  c_args: '-Dthread_local=__attribute__((section("vt_locals")))', dependencies: [common, fuse3_headers])

sim_whole = executable('sim_whole', whole_sources['rest'], link_whole: whole_programs, link_with: fs_process_lib,
  link_args: whole_link_args['rest'], dependencies: [whole_base, fs_core, ctl_core, fuse3.as_system()],
  export_dynamic: true) # for machines/imports.c

# Together these are CI's fixed seeds. tests/runner/plan.py chooses others through the environment.
test('first_seeds', sim_whole, args: ['1', '20', '--repeat'], suite: 'whole', timeout: 900, kwargs: defaults)
reports = []
foreach first : range(21, 261, 30)
  name = 'more_seeds_@0@'.format(first)
  reports += meson.current_build_dir() / name + '.report'
  test(name, sim_whole, args: [first.to_string(), '30', '--reach-part', reports[-1]], suite: 'whole', timeout: 900,
    kwargs: defaults)
endforeach
test('more_seeds_reach', python, args: [files('../runner/reach.py'), sim_whole, reports], suite: 'whole',
  priority: -1, is_parallel: false, kwargs: defaults)
test('quick_seeds', sim_whole, args: ['1', '5'], suite: 'whole', timeout: 900, kwargs: defaults)
alias_target('whole', sim_whole)
