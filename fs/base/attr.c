/* attr.c - file attributes: from records and listing entries to struct stat, and changes to
 * them. */
#include "fs/base/attr.h"

#include <sys/param.h>
#include <sys/random.h>
#include <time.h>

#include "common/base/hash.h"
#include "common/proto/links.h"

#define NS_PER_S 1000000000ll
#define BLOCK_SIZE 4096u
#define DEVICE_MASK UINT64_C(0xffffffff) /* of rdev: device numbers have 32 bits */

static bool is_device(uint32_t mode)
{
    return S_ISCHR(mode) || S_ISBLK(mode);
}

/* Fills in the mount's defaults if nobody has set attributes, and corrects a type that does not fit
 * the key. */
static struct meta settle(const struct attr_defaults *d, struct meta m, bool dir)
{
    uint32_t type = m.mode & S_IFMT;

    if (m.mode == 0) {
        m.has_defaults = true;
        m.mode = (dir ? 0777u : 0666u) & ~d->umask;
        m.uid = d->uid;
        m.gid = d->gid;
        if (m.ctime_ns == 0)
            m.ctime_ns = m.mtime_ns;
        if (m.atime_ns == 0)
            m.atime_ns = m.mtime_ns;
    }
    if (dir)
        type = S_IFDIR;
    else if (type == 0 || type == S_IFDIR)
        type = S_IFREG;
    m.mode = type | (m.mode & 07777u);
    m.ino = m.rdev;
    m.n_uploads = type == S_IFREG ? generation_n_uploads(m.generation) : 0;
    if (is_device(m.mode)) {
        m.ino &= ~DEVICE_MASK;
        m.rdev &= DEVICE_MASK;
    } else {
        m.rdev = 0;
    }
    return m;
}

struct meta meta_of_record(const struct attr_defaults *d, const struct record *r, bool dir)
{
    struct meta m = {.mode = r->mode,
                     .uid = r->uid,
                     .gid = r->gid,
                     .n_links = record_n_links(r),
                     .rdev = r->rdev,
                     .size = r->size,
                     .hole_len = record_is_tree(r) ? block_hole_len(r->root, r->size) : 0,
                     .value_id = record_value_id(r),
                     .generation = record_generation(r),
                     .mtime_ns = r->mtime_ns,
                     .ctime_ns = r->ctime_ns,
                     .atime_ns = r->atime_ns};

    return settle(d, m, dir);
}

struct meta meta_of_entry(const struct attr_defaults *d, const struct entry *e, bool dir)
{
    struct meta m = {.mode = e->mode,
                     .uid = e->uid,
                     .gid = e->gid,
                     .n_links = e->n_links,
                     .rdev = e->rdev,
                     .size = e->size,
                     .hole_len = e->hole_len,
                     .generation = e->generation,
                     .mtime_ns = e->mtime_ns,
                     .ctime_ns = e->ctime_ns,
                     .atime_ns = e->atime_ns};

    return settle(d, m, dir);
}

struct meta meta_of_implicit_dir(const struct attr_defaults *d, int64_t when_ns)
{
    return settle(d, (struct meta){.mtime_ns = when_ns}, true);
}

/* Returns a random number that is neither 0 (none) nor 1 (the root's). Two files get the same one
 * with a chance of 2^-63 (devices: 2^-31). */
static uint64_t new_ino(uint32_t mode)
{
    uint64_t ino = 0;

    while ((is_device(mode) ? ino & ~DEVICE_MASK : ino) < 2) {
        if (getrandom(&ino, sizeof(ino), 0) != (ssize_t)sizeof(ino))
            return 0; /* then the file shows the st_ino of its path */
        ino = inode_number_from(ino);
    }
    return is_device(mode) ? ino & ~DEVICE_MASK : ino;
}

struct meta meta_new(uint32_t mode, uint64_t rdev, uint32_t uid, uint32_t gid, int64_t now_ns)
{
    return (struct meta){.mode = mode,
                         .rdev = is_device(mode) ? rdev & DEVICE_MASK : 0,
                         .ino = new_ino(mode),
                         .uid = uid,
                         .gid = gid,
                         .mtime_ns = now_ns,
                         .ctime_ns = now_ns,
                         .atime_ns = now_ns};
}

void meta_to_record(const struct meta *m, struct record *r)
{
    r->mode = m->has_defaults ? 0 : m->mode;
    r->uid = m->has_defaults ? 0 : m->uid;
    r->gid = m->has_defaults ? 0 : m->gid;
    r->rdev = m->ino | m->rdev;
    r->mtime_ns = m->mtime_ns;
    r->ctime_ns = m->ctime_ns;
    r->atime_ns = m->atime_ns;
}

/* Rounds down, so that times before 1970 keep nanoseconds in 0..999999999. */
static struct timespec ts_of_ns(int64_t ns)
{
    struct timespec ts = {ns / NS_PER_S, ns % NS_PER_S};

    if (ts.tv_nsec < 0) {
        ts.tv_nsec += NS_PER_S;
        ts.tv_sec--;
    }
    return ts;
}

uint64_t meta_st_ino(const struct meta *m, uint64_t path_ino)
{
    uint64_t ino = m->ino != 0 ? m->ino : path_ino;

    return m->n_uploads != 0 ? inode_number_from(hash_fmix64(ino) + hash_fmix64(m->n_uploads)) | 2
                             : ino;
}

void meta_to_stat(const struct meta *m, uint64_t path_ino, bool has_name, struct stat *out)
{
    bool sparse = S_ISREG(m->mode) && m->hole_len <= m->size;

    *out = (struct stat){
        .st_ino = meta_st_ino(m, path_ino),
        .st_mode = m->mode,
        .st_nlink = has_name ? MAX(m->n_links, 1) : 0,
        .st_uid = m->uid,
        .st_gid = m->gid,
        .st_rdev = m->rdev,
        .st_size = S_ISDIR(m->mode) ? (off_t)BLOCK_SIZE : (off_t)m->size,
        .st_blksize = BLOCK_SIZE,
        .st_mtim = ts_of_ns(m->mtime_ns),
        .st_ctim = ts_of_ns(m->ctime_ns),
        .st_atim = ts_of_ns(m->atime_ns),
    };
    out->st_blocks = (out->st_size - (sparse ? (off_t)m->hole_len : 0) + 511) / 512;
}

void attr_change_yield(struct attr_change *ch, const struct attr_change *later)
{
    ch->set &= ~later->set;
    if (later->set & CHANGE_MODE)
        ch->set &= ~(unsigned)(CHANGE_DROP_PRIVILEGES | CHANGE_DROP_SETGID);
}

void attr_change_add(struct attr_change *ch, const struct attr_change *next)
{
    attr_change_yield(ch, next);
    if (next->set & CHANGE_MODE)
        ch->mode = next->mode;
    else if (next->set & (CHANGE_UID | CHANGE_GID))
        ch->mode = attr_drop_privileges(ch->mode);
    if (next->set & CHANGE_UID)
        ch->uid = next->uid;
    if (next->set & CHANGE_GID)
        ch->gid = next->gid;
    if (next->set & CHANGE_MTIME)
        ch->mtime_ns = next->mtime_ns;
    if (next->set & CHANGE_ATIME)
        ch->atime_ns = next->atime_ns;
    ch->ctime_ns = MAX(ch->ctime_ns, next->ctime_ns);
    ch->set |= next->set;
}

void meta_apply(struct meta *m, const struct attr_change *ch)
{
    if (ch->set & (CHANGE_MODE | CHANGE_UID | CHANGE_GID))
        m->has_defaults = false;
    if (ch->set & CHANGE_MODE)
        m->mode = (m->mode & S_IFMT) | (ch->mode & 07777u);
    else if (ch->set & (CHANGE_UID | CHANGE_GID))
        m->mode = attr_drop_privileges(m->mode);
    if (ch->set & CHANGE_DROP_PRIVILEGES)
        m->mode = attr_drop_privileges(m->mode);
    if (ch->set & CHANGE_DROP_SETGID)
        m->mode &= ~(uint32_t)S_ISGID;
    if (ch->set & CHANGE_UID)
        m->uid = ch->uid;
    if (ch->set & CHANGE_GID)
        m->gid = ch->gid;
    if (ch->set & CHANGE_MTIME)
        m->mtime_ns = ch->mtime_ns;
    if (ch->set & CHANGE_ATIME)
        m->atime_ns = ch->atime_ns;
    m->ctime_ns = ch->ctime_ns;
}

bool meta_permits(const struct meta *m, uint32_t uid, uint32_t gid, int wanted)
{
    unsigned shift = uid == m->uid ? 6 : gid == m->gid ? 3 : 0;

    return (m->mode >> shift & (unsigned)wanted) == (unsigned)wanted;
}

enum mtime_origin meta_mtime_origin(const struct meta *m)
{
    return dir_mtime_origin(m->mtime_ns, m->ctime_ns);
}

/* An mtime was set after this change if it is not seen_ns, and the ctime is not before now_ns. */
bool meta_touch(struct meta *m, int64_t seen_ns, int64_t now_ns)
{
    bool is_set = meta_mtime_origin(m) == MTIME_SET;

    if (m->mtime_ns == now_ns || m->mtime_ns == INT64_MAX ||
        (is_set && m->mtime_ns != seen_ns && m->ctime_ns >= now_ns))
        return false;
    m->mtime_ns = !is_set && now_ns <= m->mtime_ns ? m->mtime_ns + 1 : now_ns;
    m->ctime_ns = dir_ctime_showing(MTIME_OF_ENTRY, m->mtime_ns, MAX(m->ctime_ns, m->mtime_ns));
    return true;
}

uint64_t attr_st_ino(struct span key)
{
    uint64_t ino;

    if (key.len == 0)
        return 1;
    ino = hash_fmix64(hash_fnv1a(key));
    if (key.data[key.len - 1] == '/') /* a file's also names its locks, in every release */
        ino = inode_number_from(ino);
    return ino < 2 ? ino + 2 : ino;
}

int64_t attr_now_ns(void)
{
    struct timespec ts;

    clock_gettime(CLOCK_REALTIME, &ts);
    return (int64_t)ts.tv_sec * NS_PER_S + ts.tv_nsec;
}

int64_t attr_ns_of(struct timespec ts)
{
    int64_t ns;

    if (__builtin_mul_overflow((int64_t)ts.tv_sec, NS_PER_S, &ns) ||
        __builtin_add_overflow(ns, (int64_t)ts.tv_nsec, &ns))
        return ts.tv_sec < 0 ? INT64_MIN : INT64_MAX;
    return ns;
}
