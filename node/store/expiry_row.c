/* expiry_row.c - encodes and decodes the rows of the index of expiries. */
#include "node/store/expiry_row.h"

#include <endian.h>
#include <string.h>

#include "common/proto/key_class.h"
#include "common/proto/record.h"

int64_t expiry_of_stored(struct span key, struct span record)
{
    return key_rules(key_class_of(key))->expires ? record_expiry_in(record, key) : 0;
}

void expiry_row_add(struct buf *out, int64_t expires_ns, struct span key)
{
    uint64_t time = htobe64((uint64_t)expires_ns);

    buf_add(out, &time, sizeof(time));
    buf_add_span(out, key);
}

int64_t expiry_row_time(struct span row)
{
    uint64_t time = 0;

    if (row.len > EXPIRY_TIME_LEN)
        memcpy(&time, row.data, sizeof(time));
    return (int64_t)be64toh(time);
}

struct span expiry_row_key(struct span row)
{
    if (row.len <= EXPIRY_TIME_LEN)
        return (struct span){0};
    return span_of(row.data + EXPIRY_TIME_LEN, row.len - EXPIRY_TIME_LEN);
}
