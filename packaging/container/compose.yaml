# Three kvfs nodes and, with the profile "mount", a mount for other containers.
# docs/operations/containers.md explains how to build the image and use this file.

x-environment: &environment
  KVFS_NODES: node1 node2 node3
  # The engine forwards the name of a stopped node to the host's DNS server. With a reserved domain and no search
  # domains, that cannot lead to another machine, which would be sent a token.
  KVFS_DOMAIN: kvfs.invalid
  KVFS_BUCKETS: ${KVFS_BUCKETS:-}
  # Those that you leave unset are generated; `kvfs-container credentials` shows them.
  KVFS_ADMIN_TOKEN: ${KVFS_ADMIN_TOKEN:-}
  KVFS_S3_ACCESS_KEY: ${KVFS_S3_ACCESS_KEY:-}
  KVFS_S3_SECRET_KEY: ${KVFS_S3_SECRET_KEY:-}

x-kvfs: &kvfs
  image: localhost/kvfs
  restart: unless-stopped
  dns_search: .

x-node: &node
  <<: *kvfs
  cap_drop: [ALL]
  stop_grace_period: 30s

services:
  node1:
    <<: *node
    build: {context: ../.., dockerfile: packaging/container/Containerfile}
    environment:
      <<: *environment
      KVFS_ID: node1
    networks: {default: {aliases: [node1.kvfs.invalid]}}
    ports: ["127.0.0.1:8081:8081", "127.0.0.1:9081:9081"]
    volumes: ["node1:/var/lib/kvfs", "config:/var/lib/kvfs/config", "client:/var/lib/kvfs/client"]

  node2:
    <<: *node
    environment:
      <<: *environment
      KVFS_ID: node2
    networks: {default: {aliases: [node2.kvfs.invalid]}}
    ports: ["127.0.0.1:8082:8081", "127.0.0.1:9082:9081"]
    volumes: ["node2:/var/lib/kvfs", "config:/var/lib/kvfs/config", "client:/var/lib/kvfs/client"]

  node3:
    <<: *node
    environment:
      <<: *environment
      KVFS_ID: node3
    networks: {default: {aliases: [node3.kvfs.invalid]}}
    ports: ["127.0.0.1:8083:8081", "127.0.0.1:9083:9081"]
    volumes: ["node3:/var/lib/kvfs", "config:/var/lib/kvfs/config", "client:/var/lib/kvfs/client"]

  mount:
    <<: *kvfs
    profiles: [mount]
    command: [mount, -o, "${KVFS_MOUNT_OPTIONS:-hard,overwrite=follow}"]
    user: "0:0"
    devices: [/dev/fuse]
    cap_add: [SYS_ADMIN, LINUX_IMMUTABLE]
    security_opt: [apparmor=unconfined] # the default profile forbids mounting
    volumes:
      - client:/var/lib/kvfs/config:ro
      - ${KVFS_SHARED:-/srv/kvfs}:/shared:rshared
    # The mount stops before the nodes, and gets the time to flush its data to them.
    stop_grace_period: 15m
    depends_on:
      node1: {condition: service_healthy}
      node2: {condition: service_healthy}
      node3: {condition: service_healthy}

volumes:
  client: # cluster.json, and a token without admin rights
  config:
  node1:
  node2:
  node3:
