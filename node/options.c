/* options.c - kvnode's command line. */
#include "node/options.h"

#include <getopt.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/quantity.h"
#include "common/base/text.h"
#include "common/proto/version.h"
#include "common/ring/address.h"

#define SECONDS_MAX 315360000u /* ten years */
#define CACHE_LEN_MIN (8 << 20)

static const char usage[] =
    "usage: kvnode --id ID [OPTION...]\n"
    "       kvnode --gateway HOST:PORT [OPTION...]\n"
    "\n"
    "Runs a storage node of a kvfs cluster, or a gateway, which serves clients but\n"
    "stores no data. Options can also be written with one dash.\n"
    "\n"
    "Example:\n"
    "  kvnode --config /etc/kvfs/cluster.json --id kv1 --data /var/lib/kvfs/kv1\n"
    "\n"
    "General:\n"
    "  --id ID                 Run the node that has this id in the configuration.\n"
    "  --gateway HOST:PORT     Run a gateway at this address.\n"
    "  --config FILE           The cluster's configuration (default: cluster.json).\n"
    "  --join HOST:PORT        Start a new, empty node at this address, and wait for\n"
    "                          'kvctl node add'.\n"
    "  --help                  Print this help.\n"
    "  --version               Print the version.\n"
    "\n"
    "Network:\n"
    "  --listen HOST:PORT      Address to bind, such as 0.0.0.0:8081 (default: the\n"
    "                          node's address in the configuration).\n"
    "  --tls-cert FILE         Certificate chain (default: ID.pem or gateway.pem,\n"
    "                          beside the configuration).\n"
    "  --tls-key FILE          Private key (default: ID.key or gateway.key, beside\n"
    "                          the configuration).\n"
    "  --no-forward            Respond with status 421 to requests for keys that this\n"
    "                          node does not store.\n"
    "  --public PREFIX         Let anyone download the files below PREFIX, such as\n"
    "                          downloads/, over HTTP and S3. May be repeated.\n"
    "\n"
    "S3:\n"
    "  --s3 HOST:PORT          Also serve the S3 API at this address.\n"
    "  --s3-domain NAME        Accept host names of the form BUCKET.NAME.\n"
    "  --s3-upload-ttl SECONDS\n"
    "                          Delete unfinished multipart uploads after this time\n"
    "                          (default: 604800, one week).\n"
    "\n"
    "Storage:\n"
    "  --data DIR              Data directory (default: data-ID).\n"
    "  --store STORE           Where to keep the data (default: rocksdb).\n"
    "                          rocksdb: in the data directory.\n"
    "                          memory: in memory, until the node stops.\n"
    "                          redis://[USER@]HOST:PORT/DB: in a Redis server that\n"
    "                          only this node uses.\n"
    "  --redis-password-file FILE\n"
    "                          Read the Redis password from the first line of FILE\n"
    "                          (default: $" REDIS_PASSWORD_ENV ").\n"
    "  --fsync MODE            When to sync writes to disk (default: always). With\n"
    "                          everysec or never, a power loss can lose writes.\n"
    "  --cache-size SIZE       Memory for RocksDB's cache (default: 32M).\n"
    "  --spin-down             Leave an idle disk alone, so that it can sleep. A disk\n"
    "                          that fails is then noticed only when it is used.\n"
    "  --scrub-period SECONDS  Verify all stored data once in this period\n"
    "                          (default: 604800, one week).\n"
    "  --tombstone-age SECONDS\n"
    "                          How long to remember that a key was deleted; must far\n"
    "                          exceed any network delay (default: 86400, one day).\n"
    "  --block-lease SECONDS   How long to keep data blocks that no file refers to\n"
    "                          (default: 60). Lower it only in tests, because open\n"
    "                          files and uploads may lose data.\n"
    "  --format N              Storage format of a new cluster (default: 3). Clients\n"
    "                          of version 0.2.0 need 2, and those of 0.1.0 need 1.\n"
    "\n"
    "Disaster recovery (pass these for a single start only):\n"
    "  --accept-data-loss      Finish recovery without the unavailable nodes. Data\n"
    "                          stored only on them is lost.\n"
    "  --reinstate             Accept a data directory that the cluster considers out\n"
    "                          of date. Deleted keys may reappear.\n"
    "  --separate              Make a copied data directory part of a new cluster,\n"
    "                          with the configuration's cluster_id and addresses.\n"
    "  --salvage DIR...        Copy what is readable in these quarantined stores into\n"
    "                          a new cluster of one node, for 'kvctl backup'.\n";

enum {
    OPT_CONFIG = 256,
    OPT_ID,
    OPT_DATA,
    OPT_STORE,
    OPT_REDIS_PASSWORD_FILE,
    OPT_FSYNC,
    OPT_CACHE_SIZE,
    OPT_SPIN_DOWN,
    OPT_GATEWAY,
    OPT_NO_FORWARD,
    OPT_PUBLIC,
    OPT_SCRUB_PERIOD,
    OPT_TOMBSTONE_AGE,
    OPT_ACCEPT_DATA_LOSS,
    OPT_REINSTATE,
    OPT_SEPARATE,
    OPT_SALVAGE,
    OPT_LISTEN,
    OPT_JOIN,
    OPT_FORMAT,
    OPT_BLOCK_LEASE,
    OPT_S3,
    OPT_S3_DOMAIN,
    OPT_S3_UPLOAD_TTL,
    OPT_TLS_CERT,
    OPT_TLS_KEY,
    OPT_HELP,
    OPT_VERSION
};

static const struct option long_options[] = {
    {"config", required_argument, NULL, OPT_CONFIG},
    {"id", required_argument, NULL, OPT_ID},
    {"data", required_argument, NULL, OPT_DATA},
    {"store", required_argument, NULL, OPT_STORE},
    {"redis-password-file", required_argument, NULL, OPT_REDIS_PASSWORD_FILE},
    {"fsync", required_argument, NULL, OPT_FSYNC},
    {"gateway", required_argument, NULL, OPT_GATEWAY},
    {"no-forward", no_argument, NULL, OPT_NO_FORWARD},
    {"public", required_argument, NULL, OPT_PUBLIC},
    {"scrub-period", required_argument, NULL, OPT_SCRUB_PERIOD},
    {"tombstone-age", required_argument, NULL, OPT_TOMBSTONE_AGE},
    {"accept-data-loss", no_argument, NULL, OPT_ACCEPT_DATA_LOSS},
    {"reinstate", no_argument, NULL, OPT_REINSTATE},
    {"separate", no_argument, NULL, OPT_SEPARATE},
    {"salvage", no_argument, NULL, OPT_SALVAGE},
    {"listen", required_argument, NULL, OPT_LISTEN},
    {"join", required_argument, NULL, OPT_JOIN},
    {"block-lease", required_argument, NULL, OPT_BLOCK_LEASE},
    {"format", required_argument, NULL, OPT_FORMAT},
    {"f", required_argument, NULL, OPT_FSYNC}, /* an abbreviation that --format must not break */
    {"s3", required_argument, NULL, OPT_S3},
    {"s3-domain", required_argument, NULL, OPT_S3_DOMAIN},
    {"s3-upload-ttl", required_argument, NULL, OPT_S3_UPLOAD_TTL},
    {"tls-cert", required_argument, NULL, OPT_TLS_CERT},
    {"tls-key", required_argument, NULL, OPT_TLS_KEY},
    {"t", required_argument, NULL, OPT_TOMBSTONE_AGE}, /* likewise */
    {"cache-size", required_argument, NULL, OPT_CACHE_SIZE},
    {"c", required_argument, NULL, OPT_CONFIG}, /* likewise */
    {"spin-down", no_argument, NULL, OPT_SPIN_DOWN},
    {"help", no_argument, NULL, OPT_HELP},
    {"version", no_argument, NULL, OPT_VERSION},
    {NULL, 0, NULL, 0},
};

static int __attribute__((format(printf, 1, 2))) complain(const char *fmt, ...)
{
    va_list ap;

    fputs("kvnode: ", stderr);
    va_start(ap, fmt);
    vfprintf(stderr, fmt, ap);
    va_end(ap);
    fputs(" (see --help)\n", stderr);
    return 2;
}

static int take_store(const char *arg, struct options *o)
{
    struct redis_url url;
    struct err err;

    o->store = STORE_KIND_ROCKSDB;
    if (strcmp(arg, "rocksdb") == 0)
        return -1;
    o->store = STORE_KIND_MEMORY;
    if (strcmp(arg, "memory") == 0)
        return -1;
    o->store = STORE_KIND_REDIS;
    if (strncmp(arg, "redis", 5) != 0)
        return complain("--store %s: it is rocksdb, memory, or redis://HOST:PORT/DB", arg);
    if (redis_url_parse(arg, &url, &err) < 0)
        return complain("--store: %s", err.msg); /* do not print arg: it may hold a password */
    redis_url_fini(&url);
    o->redis = arg;
    return -1;
}

static int take_fsync(const char *arg, struct options *o)
{
    for (unsigned i = 0; store_fsync_names[i] != NULL; i++) {
        if (strcmp(arg, store_fsync_names[i]) == 0) {
            o->fsync = (enum store_fsync)i;
            return -1;
        }
    }
    return complain("--fsync %s: it is always, everysec or never", arg);
}

static int take_seconds(const char *name, const char *arg, uint64_t *out)
{
    uint64_t s;

    if (!text_number(span_str(arg), SECONDS_MAX, &s) || s < 1)
        return complain("--%s %s: it is a number of seconds, 1 to %u", name, arg, SECONDS_MAX);
    *out = s;
    return -1;
}

static int take_cache_size(const char *arg, uint64_t *out)
{
    int64_t len;

    if (quantity_parse(arg, QUANTITY_BYTES, &len) < 0 || len < CACHE_LEN_MIN)
        return complain("--cache-size %s: it is a size of at least 8M, such as 256M or 1G", arg);
    *out = (uint64_t)len;
    return -1;
}

static int take_domain(const char *arg, const char **out)
{
    struct err err;

    if (arg[0] == '.' || strchr(arg, ':') != NULL || config_check_host(arg, &err) != 0)
        return complain("--s3-domain %s: it is a host name, such as s3.example.org", arg);
    if (*out != NULL)
        return complain("--s3-domain may be given only once");
    *out = arg;
    return -1;
}

static int take_public(const char *arg, struct options *o)
{
    struct span prefix = span_str(arg);

    if (arg[0] == '/' || arg[prefix.len - 1] != '/')
        return complain("--public %s: the prefix must end in / and not begin with it, "
                        "as in downloads/", arg);
    if (o->n_public_scopes == PUBLIC_SCOPES_MAX)
        return complain("--public may be given at most %u times", PUBLIC_SCOPES_MAX);
    if (scope_init(&o->public_scopes[o->n_public_scopes++], ROLE_READ_ONLY, prefix) < 0)
        return complain("--public %s: a prefix has at most %u bytes", arg, SCOPE_PREFIX_MAX);
    return -1;
}

static int take_address(const char *name, const char *arg, const char **out)
{
    struct err err;
    uint16_t port;
    char *host;

    if (config_split_addr(arg, &host, &port, &err) < 0)
        return complain("--%s %s: %s", name, arg, err.msg);
    free(host);
    *out = arg;
    return -1;
}

static int take_option(int opt, struct options *o)
{
    switch (opt) {
    case OPT_CONFIG:
        o->config = optarg;
        return -1;
    case OPT_ID:
        o->id = optarg;
        return -1;
    case OPT_DATA:
        o->data = optarg;
        return -1;
    case OPT_STORE:
        return take_store(optarg, o);
    case OPT_REDIS_PASSWORD_FILE:
        o->redis_password_file = optarg;
        return -1;
    case OPT_FSYNC:
        return take_fsync(optarg, o);
    case OPT_CACHE_SIZE:
        return take_cache_size(optarg, &o->cache_len);
    case OPT_SPIN_DOWN:
        o->spin_down = true;
        return -1;
    case OPT_GATEWAY:
        o->gateway = optarg;
        return -1;
    case OPT_NO_FORWARD:
        o->forward = false;
        return -1;
    case OPT_PUBLIC:
        return take_public(optarg, o);
    case OPT_SCRUB_PERIOD:
        return take_seconds("scrub-period", optarg, &o->scrub_period_s);
    case OPT_TOMBSTONE_AGE:
        return take_seconds("tombstone-age", optarg, &o->tombstone_age_s);
    case OPT_ACCEPT_DATA_LOSS:
        o->accept_data_loss = true;
        return -1;
    case OPT_REINSTATE:
        o->reinstate = true;
        return -1;
    case OPT_SEPARATE:
        o->separate = true;
        return -1;
    case OPT_SALVAGE:
        o->salvage = true;
        return -1;
    case OPT_LISTEN:
        o->listen = optarg;
        return -1;
    case OPT_JOIN:
        return take_address("join", optarg, &o->join);
    case OPT_S3:
        return take_address("s3", optarg, &o->s3);
    case OPT_S3_DOMAIN:
        return take_domain(optarg, &o->s3_domain);
    case OPT_S3_UPLOAD_TTL:
        return take_seconds("s3-upload-ttl", optarg, &o->s3_upload_ttl_s);
    case OPT_BLOCK_LEASE:
        return take_seconds("block-lease", optarg, &o->block_lease_s);
    case OPT_FORMAT:
        if (strlen(optarg) != 1 || strchr("123", optarg[0]) == NULL)
            return complain("--format %s: it is 1, 2 or 3", optarg);
        o->format = (unsigned)(optarg[0] - '0');
        return -1;
    case OPT_TLS_CERT:
        o->tls_cert = optarg;
        return -1;
    case OPT_TLS_KEY:
        o->tls_key = optarg;
        return -1;
    case OPT_HELP:
        fputs(usage, stdout);
        return 0;
    case OPT_VERSION:
        puts("kvnode " KVFS_VERSION);
        return 0;
    default: /* getopt has printed the error */
        return 2;
    }
}

int options_parse(int argc, char **argv, struct options *out)
{
    struct options o = {.config = "cluster.json",
                        .fsync = STORE_FSYNC_ALWAYS,
                        .forward = true,
                        .tombstone_age_s = 86400,
                        .scrub_period_s = 604800};
    bool stores = false; /* an option that only makes sense with a store was given */
    int opt, code, index = 0;

    while ((opt = getopt_long_only(argc, argv, "", long_options, &index)) != -1) {
        if (optarg != NULL && optarg[0] == '\0')
            return complain("--%s: the value is empty", long_options[index].name);
        stores |= opt == OPT_STORE || opt == OPT_FSYNC || opt == OPT_SCRUB_PERIOD ||
                  opt == OPT_TOMBSTONE_AGE || opt == OPT_ACCEPT_DATA_LOSS;
        code = take_option(opt, &o);
        if (code >= 0)
            return code;
    }
    o.salvage_dirs = (const char *const *)argv + optind;
    o.n_salvage_dirs = (unsigned)(argc - optind);
    if (o.salvage && o.n_salvage_dirs == 0)
        return complain("--salvage needs the directories to read");
    if (o.salvage && (o.gateway != NULL || o.join != NULL || o.store != STORE_KIND_ROCKSDB))
        return complain("--salvage excludes --gateway, --join and other stores than rocksdb");
    if (!o.salvage && optind < argc)
        return complain("unexpected argument %s", argv[optind]);
    if (o.id == NULL && o.gateway == NULL)
        return complain("which node is this? --id ID, or --gateway HOST:PORT");
    if (o.id != NULL && o.gateway != NULL)
        return complain("--id and --gateway exclude each other");
    if (o.gateway != NULL && (o.data != NULL || stores || !o.forward))
        return complain("a gateway has no --data, --store, --fsync, --no-forward, --scrub-period, "
                        "--tombstone-age and --accept-data-loss");
    if (o.gateway != NULL && (o.format != 0 || o.block_lease_s != 0))
        return complain("a gateway has no --format and --block-lease");
    if (o.join != NULL && (o.gateway != NULL || o.format == 1))
        return complain("--join excludes --gateway and --format 1");
    if (o.gateway != NULL && o.reinstate)
        return complain("a gateway keeps nothing to --reinstate");
    if (o.separate && (o.gateway != NULL || o.store == STORE_KIND_MEMORY))
        return complain("a gateway and --store memory keep nothing to --separate");
    if (o.reinstate && o.store == STORE_KIND_MEMORY)
        return complain("--store memory keeps nothing to --reinstate");
    if ((o.cache_len != 0 || o.spin_down) && (o.gateway != NULL || o.store != STORE_KIND_ROCKSDB))
        return complain("--cache-size and --spin-down are for nodes with --store rocksdb");
    if (o.redis_password_file != NULL && o.store != STORE_KIND_REDIS)
        return complain("--redis-password-file is for --store redis://HOST:PORT/DB");
    if (o.s3 != NULL && !o.forward)
        return complain("--s3 and --no-forward exclude each other");
    if (o.s3_upload_ttl_s != 0 && o.s3 == NULL)
        return complain("--s3-upload-ttl is for --s3");
    if (o.s3_domain != NULL && o.s3 == NULL)
        return complain("--s3-domain is for --s3");
    if (o.s3_upload_ttl_s == 0)
        o.s3_upload_ttl_s = 604800;
    *out = o;
    return -1;
}
