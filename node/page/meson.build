page_files = custom_target('page_files',
  input: ['index.html', 'icon.svg', 'style.css', 'api.js', 'dialog.js', 'dom.js', 'files.js', 'format.js',
    'health.js', 'keys.js', 'main.js', 'move.js', 'nodes.js', 'rates.js', 'ring.js', 'snapshots.js', 'tasks.js',
    'traffic.js', 'uploads.js', 'usage.js', 'versions.js', '../routes/openapi.json'],
  output: 'page_files.c',
  command: [find_program('bash'), files('embed.sh'), '@INPUT@'],
  capture: true)
