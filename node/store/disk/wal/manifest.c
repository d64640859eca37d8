/* manifest.c - a fingerprint of RocksDB's MANIFEST. */
#include "node/store/disk/wal/manifest.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/hash.h"

static FILE *open_in(const char *dir, const char *name)
{
    char path[PATH_MAX + NAME_MAX];

    (void)snprintf(path, sizeof(path), "%s/%s", dir, name);
    return fopen(path, "re");
}

int manifest_fingerprint(const char *db, uint64_t len_max, struct manifest_prefix *out,
                         struct err *err)
{
    struct manifest_prefix p = {0};
    FILE *f = open_in(db, "CURRENT");
    char name[64] = "";
    int c, ret;

    if (f == NULL)
        return err_set(err, -errno, "%s/CURRENT: %s", db, strerror(errno));
    ret = fgets(name, sizeof(name), f) == NULL ? -EIO : 0;
    (void)fclose(f);
    if (ret < 0)
        return err_set(err, ret, "%s/CURRENT cannot be read", db);
    name[strcspn(name, "\n")] = '\0';
    p.number = strtoull(name + strlen("MANIFEST-"), NULL, 10);

    f = open_in(db, name);
    if (f == NULL)
        return err_set(err, -errno, "%s/%s: %s", db, name, strerror(errno));
    for (; p.len < len_max && (c = getc(f)) != EOF; p.len++)
        p.hash = hash_fmix64(~p.hash ^ (uint64_t)c);
    ret = ferror(f) ? -EIO : 0;
    (void)fclose(f);
    if (ret < 0)
        return err_set(err, ret, "%s/%s cannot be read", db, name);
    *out = p;
    return 0;
}
