/*
 * redis_scripts.h - the changes that Redis makes in one step: Lua scripts, run by its server. These
 * are the keys in Redis (docs/operations/redis.md explains them for people):
 *
 *   kvfs:owner    hash: whose data it is, and which kvnode uses it         redis_claim.h
 *   kvfs:session  the word that every access must name: TOKEN:NUMBER       redis_pool.h
 *   kvfs:seq      the number of changes so far
 *   kvfs:keys     sorted set of all keys, every score 0: they stand in byte order
 *   kvfs:r:KEY    where the value is (below), then the record
 *   kvfs:v:KEY    an inline value
 *   kvfs:f:ID:N   the N-th piece of a large value
 *   kvfs:loose    set of the (ID, size) of large values that no record names
 *   kvfs:blocks   sorted set of the references of all blocks, every score 0
 *   kvfs:b:REF    a block
 *   kvfs:expiries sorted set of the rows of expiry_row.h, every score 0
 *   kvfs:expiry   hash: the time in each key's row, by which a change finds it
 *   kvfs:state    hash of the node's own values
 *
 *   where:  0            nowhere: tombstones and empty values
 *           1            in kvfs:v:KEY, changed in the same step as the record
 *           2, ID, SIZE  in pieces: 32 and 16 hexadecimal digits
 *
 * When Redis has no memory left (see maxmemory), the first write of a script decides whether it may
 * run. A value is refused, and so is a record that is new or larger than before. A script that
 * needs no memory begins by deleting something.
 */
#ifndef KVFS_NODE_STORE_REDIS_REDIS_SCRIPTS_H
#define KVFS_NODE_STORE_REDIS_REDIS_SCRIPTS_H

/*
 * All but TAKE and AGAIN take the session and the lowest allowed seq first. If Redis has another
 * session, or a lower seq, they change nothing and answer the error KVFSSESSION. All answer a list
 * whose first item is seq.
 */
enum redis_script {
    /*
     * key, where, record, mode, value, expiry or "", "1" to get the old record. Mode: "value"
     * inline, "file", "none", or "keep" what is there (KVFSNONE: there is nothing; KVFSDAMAGED).
     * Also answers how many keys it added, and the old record with its where, or only as many bytes
     * of it as where can take.
     */
    REDIS_PUT,
    REDIS_DROP,        /* keys, "1" as of PUT. Answers as PUT: keys removed, the old records */
    REDIS_PIECE,       /* (ID, size), number, bytes */
    REDIS_FORGET,      /* (ID, size), first piece, one past the last, "1": these are the last */
    REDIS_PAGE,        /* "[KEY" or "(KEY", how many, bytes; answers "1" if more, key, record ... */
    REDIS_STATE_GET,   /* name; answers the value, or nothing */
    REDIS_STATE_PUT,   /* name, value. The value "format" is copied to kvfs:owner */
    REDIS_BLOCKS_PUT,  /* reference, bytes, ... */
    REDIS_BLOCKS_DROP, /* references */
    REDIS_BLOCKS_HAS,  /* references; answers 1 or 0 for each */
    REDIS_BLOCKS_GET,  /* references; answers the bytes of each, or else as HAS */
    REDIS_BLOCKS_LIST, /* reference, how many; answers a list of those after it */
    REDIS_PUT_ESSENTIAL, /* this and the next: the same, but also beyond maxmemory */
    REDIS_BLOCKS_PUT_ESSENTIAL,
    REDIS_EXPIRIES_LIST, /* after, before, how many; answers a list of rows */
    REDIS_EXPIRIES_DROP, /* row */
    REDIS_PROBE,
    REDIS_TAKE,  /* old token, session, fields of kvfs:owner. KVFSMOVED; answers key count */
    REDIS_AGAIN, /* token, number, lowest seq, run_id. KVFSLOST, KVFSTAKEN; answers as TAKE */
};
#define REDIS_N_SCRIPTS (REDIS_AGAIN + 1u)
#define REDIS_WHERE_MAX 49u

const char *redis_script_text(enum redis_script script);

#endif
