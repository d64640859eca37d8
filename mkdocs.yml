# The manual as a searchable site: run `mkdocs build --strict`, and open build-site/index.html.
site_name: kvfs
site_dir: build-site
use_directory_urls: false # links must work without a server
hooks: [packaging/manual/hooks.py]
extra_css: [manual.css]

theme:
  name: material
  font: false # the theme would load its fonts from another host
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      toggle: {icon: material/weather-night, name: Switch to dark mode}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      toggle: {icon: material/weather-sunny, name: Switch to light mode}

markdown_extensions:
  - sane_lists
  - pymdownx.highlight
  - pymdownx.superfences
  - toc: {permalink: true}

nav:
  - Contents: index.md
  - Overview: source/README.md
  - Guide:
      - guide/tutorial.md
      - guide/mount-options.md
      - guide/virtual-machines.md
      - guide/troubleshooting.md
      - guide/mount.md
      - guide/limits.md
      - guide/outages.md
      - guide/failover.md
      - guide/restart.md
      - guide/locks.md
      - guide/caching.md
      - guide/writebehind.md
      - guide/watching.md
      - guide/trash.md
      - guide/snapshots.md
      - guide/quotas.md
      - guide/expiry.md
      - guide/http.md
      - guide/s3.md
      - guide/browser.md
      - guide/samba.md
      - guide/replication.md
  - Operations:
      - operations/deploy.md
      - operations/containers.md
      - operations/kubernetes.md
      - operations/configuration.md
      - operations/redis.md
      - operations/security.md
      - operations/tls.md
      - operations/nginx.md
      - operations/kvctl.md
      - operations/backups.md
      - operations/monitoring.md
      - operations/activity.md
      - operations/log-events.md
      - operations/operating.md
      - operations/hardware.md
      - operations/resizing.md
      - operations/parity.md
      - operations/upgrading.md
      - operations/disasters.md
  - Internals:
      - internals/architecture.md
      - internals/tour.md
      - internals/guarantees.md
      - internals/registers.md
      - internals/transfers.md
      - internals/names.md
      - internals/trash.md
      - internals/expiry.md
      - internals/repair.md
      - internals/membership.md
      - internals/parity.md
      - internals/writes.md
      - internals/lock-protocol.md
      - internals/exclusive.md
      - internals/failover.md
      - internals/cache-coherence.md
      - internals/delegations.md
      - internals/journal.md
      - internals/restart.md
      - internals/mount-heuristics.md
      - internals/quota-accounting.md
      - internals/scopes.md
      - internals/csi-plugin.md
      - internals/csi-provisioner.md
      - internals/formats.md
      - internals/archive.md
      - internals/tree-writer.md
      - internals/offsite.md
      - internals/redis-store.md
      - internals/testing.md
      - internals/simulation.md
      - internals/conformance.md
  - Changelog: source/CHANGELOG.md
  - Benchmark: source/bench/README.md
  - Contributing: source/CONTRIBUTING.md
