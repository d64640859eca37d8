/*
 * buf.h - byte containers: span (borrowed), buf (growing), value (shared), and cursor, which reads
 * back what a buf wrote and cannot overrun. All integers are little-endian, on wire and disk.
 */
#ifndef KVFS_COMMON_BASE_BUF_H
#define KVFS_COMMON_BASE_BUF_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

/* Borrowed bytes. Each function that returns a span says whose they are. */
struct span {
    const uint8_t *data;
    size_t len;
};

static inline struct span span_of(const void *data, size_t len)
{
    return (struct span){(const uint8_t *)data, len};
}

/* Returns the bytes of a C string without its NUL, borrowed from s. */
struct span span_str(const char *s);
bool span_eq(struct span a, struct span b);
/* Compares in byte order (memcmp, then length), bytes unsigned: <0, 0, >0. */
int span_cmp(struct span a, struct span b);
bool span_has_prefix(struct span s, struct span prefix);

/*
 * A growing buffer; {0} is an empty one. Appending reports no error: when memory runs out, the
 * buffer records -ENOMEM in err and ignores all further appends. Callers check err once at the end.
 */
struct buf {
    uint8_t *data;
    size_t len, cap;
    int err;
};

void buf_fini(struct buf *b);  /* frees, leaves {0} */
void buf_clear(struct buf *b); /* len = 0, err = 0, keeps the memory */
/*
 * Makes room for n more bytes and returns where it starts, or NULL (err is set) when out of memory.
 * Does not change len.
 */
uint8_t *buf_reserve(struct buf *b, size_t n);
void buf_add(struct buf *b, const void *data, size_t n);
void buf_add_span(struct buf *b, struct span s);
/* Replaces the contents by s, which must lie elsewhere. Clears err first, and returns it. */
int buf_set(struct buf *b, struct span s);
void buf_add_str(struct buf *b, const char *s);
void buf_addf(struct buf *b, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
void buf_u8(struct buf *b, uint8_t v);
void buf_u16(struct buf *b, uint16_t v);
void buf_u32(struct buf *b, uint32_t v);
void buf_u64(struct buf *b, uint64_t v);
/* Append the length as u16 or u32, then the bytes. Assert that the length fits. */
void buf_bytes16(struct buf *b, struct span s);
void buf_bytes32(struct buf *b, struct span s);
static inline struct span buf_span(const struct buf *b)
{
    return (struct span){b->data, b->len};
}

/*
 * Reads back what a buf wrote. After the first overrun err is -EBADMSG, and every read returns 0 or
 * an empty span.
 */
struct cursor {
    const uint8_t *pos, *end;
    int err;
};

static inline struct cursor cursor_of(struct span s)
{
    const uint8_t *end = s.len > 0 ? s.data + s.len : s.data; /* NULL + 0 is undefined */

    return (struct cursor){s.data, end, 0};
}
uint8_t cursor_u8(struct cursor *c);
uint16_t cursor_u16(struct cursor *c);
uint32_t cursor_u32(struct cursor *c);
uint64_t cursor_u64(struct cursor *c);
/* Returns the next n bytes, borrowed from what the cursor reads. */
struct span cursor_bytes(struct cursor *c, size_t n);
struct span cursor_bytes16(struct cursor *c);
struct span cursor_bytes32(struct cursor *c);
static inline size_t cursor_left(const struct cursor *c)
{
    return (size_t)(c->end - c->pos);
}

/*
 * Memory with an atomic reference count, immutable once it is shared. Any thread may take and drop
 * references. The bytes are the blob's own, or borrowed, such as those of a mapped file.
 */
struct blob {
    _Atomic unsigned refs;
    size_t len;
    uint8_t *data;
    void (*release)(void *arg, void *data, size_t len); /* frees borrowed bytes; NULL: in room */
    void *arg;
    bool mapped; /* data starts a shared mapping of a file: see spool_pass() */
    _Alignas(16) uint8_t room[];
};

/* Returns a blob of len uninitialised bytes with one reference, or NULL when out of memory. */
struct blob *blob_new(size_t len);
/*
 * Returns a blob with one reference for bytes that live elsewhere. Whichever thread drops the last
 * reference calls release(), which must not block. NULL: out of memory, and the bytes stay the
 * caller's.
 */
struct blob *blob_borrow(void *data, size_t len, void (*release)(void *arg, void *data, size_t len),
                         void *arg);
struct blob *blob_ref(struct blob *b);
void blob_unref(struct blob *b); /* NULL is allowed */

/*
 * The bytes of a value: a window into a blob. Copying the struct borrows; value_ref() returns a
 * copy that owns a reference, which value_fini() drops. {0} is the empty value and owns nothing.
 */
struct value {
    struct blob *blob;
    const uint8_t *data;
    size_t len;
};

/* Copies the bytes into a new blob; 0 or -ENOMEM. The caller owns *out. */
int value_copy(struct span s, struct value *out);
struct value value_ref(struct value v);
/* Returns a part of v that owns its own reference. Asserts off + len <= v.len. */
struct value value_slice(struct value v, size_t off, size_t len);
void value_fini(struct value *v);
static inline struct span value_span(struct value v)
{
    return (struct span){v.data, v.len};
}

#endif
