page_files = custom_target('page_files',
  input: ['index.html', 'icon.svg', 'style.css', 'activity.js', 'api.js', 'backups.js', 'cards.js', 'deletions.js',
    'dialog.js', 'dom.js', 'files.js', 'format.js', 'health.js', 'keys.js', 'listing.js', 'main.js', 'move.js',
    'nodes.js', 'places.js', 'quotas.js', 'rates.js', 'replicas.js', 'ring.js', 'rows.js', 'session.js',
    'snapshots.js', 'sources.js', 'tasks.js', 'traffic.js', 'uploads.js', 'usage.js', 'versions.js',
    'views.js', 'work.js', '../routes/openapi.json'],
  output: 'page_files.c',
  command: [find_program('bash'), files('embed.sh'), '@INPUT@'],
  capture: true)
