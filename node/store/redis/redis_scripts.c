/* redis_scripts.c - the changes that Redis makes in one step. */
#include "node/store/redis/redis_scripts.h"

/* Refuses a session that is over, and a Redis that has lost data. */
#define GUARD                                                                                      \
    "local seq = tonumber(redis.call('GET', 'kvfs:seq') or '0')\n"                                 \
    "if redis.call('GET', 'kvfs:session') ~= ARGV[1] or seq < tonumber(ARGV[2]) then\n"            \
    "  return {err = 'KVFSSESSION'}\n"                                                             \
    "end\n"
#define COUNTED "redis.call('INCR', 'kvfs:seq')"
/* As the first write: neither this nor anything after it is refused for lack of memory. */
#define LIGHT "redis.call('DEL', 'kvfs:none')\n"

/* A record may grow by so many bytes without memory: by the id of one more operation, say. */
#define SLACK "16"

/* Defines a function that takes a key out of the index of expiries. */
#define UNINDEX                                                                                    \
    "local function unindex(key)\n"                                                                \
    "  local time = redis.call('HGET', 'kvfs:expiry', key)\n"                                      \
    "  if not time then return end\n"                                                              \
    "  redis.call('HDEL', 'kvfs:expiry', key)\n"                                                   \
    "  redis.call('ZREM', 'kvfs:expiries', time .. key)\n"                                         \
    "end\n"

#define PUT                                                                                        \
    "local key, where, mode = ARGV[3], ARGV[4], ARGV[6]\n"                                         \
    "local r, v = 'kvfs:r:' .. key, 'kvfs:v:' .. key\n"                                            \
    "local old = redis.call('GET', r)\n"                                                           \
    "local place = old and string.byte(old)\n"                                                     \
    "if mode == 'keep' then\n"                                                                     \
    "  if not old then return {err = 'KVFSNONE'} end\n"                                            \
    "  local len = place == 2 and 49 or 1\n"                                                       \
    "  if not place or place > 2 or #old <= len then return {err = 'KVFSDAMAGED'} end\n"           \
    "  where = string.sub(old, 1, len)\n"                                                          \
    "end\n"                                                                                        \
    "local new = where .. ARGV[5]\n"                                                               \
    "if mode ~= 'value' and old and #new <= #old + " SLACK " then\n"                               \
    "  " LIGHT "end\n"                                                                             \
    "redis.call('SET', r, new)\n"                                                                  \
    "if mode == 'value' then\n"                                                                    \
    "  redis.call('SET', v, ARGV[7])\n"                                                            \
    "elseif mode ~= 'keep' then\n"                                                                 \
    "  redis.call('DEL', v)\n"                                                                     \
    "end\n"                                                                                        \
    "local added = redis.call('ZADD', 'kvfs:keys', 0, key)\n"                                      \
    "unindex(key)\n"                                                                               \
    "if ARGV[8] ~= '' then\n"                                                                      \
    "  redis.call('HSET', 'kvfs:expiry', key, ARGV[8])\n"                                          \
    "  redis.call('ZADD', 'kvfs:expiries', 0, ARGV[8] .. key)\n"                                   \
    "end\n"                                                                                        \
    "if mode == 'file' then redis.call('SREM', 'kvfs:loose', string.sub(where, 2)) end\n"          \
    "if place == 2 and #old >= 49 and mode ~= 'keep' then\n"                                       \
    "  redis.call('SADD', 'kvfs:loose', string.sub(old, 2, 49))\n"                                 \
    "end\n"                                                                                        \
    "if old and ARGV[9] ~= '1' then old = string.sub(old, 1, 49) end\n"                            \
    "return {" COUNTED ", added, old}\n"
static const char put[] = GUARD UNINDEX PUT;
static const char put_essential[] = GUARD UNINDEX LIGHT PUT;

static const char drop[] =
    GUARD UNINDEX
          "local out = {0, 0}\n"
          "for i = 3, #ARGV - 1 do\n"
          "  local r = 'kvfs:r:' .. ARGV[i]\n"
          "  local old = redis.call('GET', r)\n"
          "  redis.call('DEL', r, 'kvfs:v:' .. ARGV[i])\n"
          "  unindex(ARGV[i])\n"
          "  out[2] = out[2] + redis.call('ZREM', 'kvfs:keys', ARGV[i])\n"
          "  if old and string.byte(old) == 2 and #old >= 49 then\n"
          "    redis.call('SADD', 'kvfs:loose', string.sub(old, 2, 49))\n"
          "  end\n"
          "  if old and ARGV[#ARGV] ~= '1' then old = string.sub(old, 1, 49) end\n"
          "  out[i] = old\n"
          "end\n"
          "out[1] = " COUNTED "\n"
          "return out\n";

static const char piece[] =
    GUARD "redis.call('SET', 'kvfs:f:' .. string.sub(ARGV[3], 1, 32) .. ':' .. ARGV[4], ARGV[5])\n"
          "redis.call('SADD', 'kvfs:loose', ARGV[3])\n"
          "return {" COUNTED "}\n";

/* Does nothing if a record names the value: that has taken it out of the set. */
static const char forget[] =
    GUARD "if redis.call('SISMEMBER', 'kvfs:loose', ARGV[3]) == 0 then return {seq} end\n"
          "local f = 'kvfs:f:' .. string.sub(ARGV[3], 1, 32) .. ':'\n"
          "for i = tonumber(ARGV[4]), tonumber(ARGV[5]) - 1 do redis.call('UNLINK', f .. i) end\n"
          "if ARGV[6] == '1' then redis.call('SREM', 'kvfs:loose', ARGV[3]) end\n"
          "return {" COUNTED "}\n";

static const char page[] =
    GUARD "local keys = redis.call('ZRANGEBYLEX', 'kvfs:keys', ARGV[3], '+', 'LIMIT', 0, ARGV[4])\n"
          "local left = tonumber(ARGV[5])\n"
          "local out = {seq, #keys == tonumber(ARGV[4]) and '1' or '0'}\n"
          "for i, key in ipairs(keys) do\n"
          "  if left <= 0 then out[2] = '1' break end\n"
          "  local record = redis.call('GET', 'kvfs:r:' .. key) or ''\n"
          "  left = left - #key - #record\n"
          "  out[2 * i + 1] = key\n"
          "  out[2 * i + 2] = record\n"
          "end\n"
          "return out\n";

static const char state_get[] = GUARD "return {seq, redis.call('HGET', 'kvfs:state', ARGV[3])}\n";

static const char state_put[] =
    GUARD LIGHT "redis.call('HSET', 'kvfs:state', ARGV[3], ARGV[4])\n"
                "if ARGV[3] == 'format' then\n"
                "  redis.call('HSET', 'kvfs:owner', 'format', string.byte(ARGV[4]))\n"
                "end\n"
                "return {" COUNTED "}\n";

#define BLOCK "'kvfs:b:' .. ARGV[i]"
#define IS_LISTED "(redis.call('ZSCORE', 'kvfs:blocks', ARGV[i]) and 1 or 0)"

#define BLOCKS_PUT                                                                                 \
    "for i = 3, #ARGV, 2 do\n"                                                                     \
    "  redis.call('SET', " BLOCK ", ARGV[i + 1])\n"                                                \
    "  redis.call('ZADD', 'kvfs:blocks', 0, ARGV[i])\n"                                            \
    "end\n"                                                                                        \
    "if redis.call('HGET', 'kvfs:owner', 'format') == '1' then\n"                                  \
    "  redis.call('HSET', 'kvfs:owner', 'format', 2)\n"                                            \
    "end\n"                                                                                        \
    "return {" COUNTED "}\n"
static const char blocks_put[] = GUARD BLOCKS_PUT;
static const char blocks_put_essential[] = GUARD LIGHT BLOCKS_PUT;

static const char blocks_drop[] = GUARD "for i = 3, #ARGV do\n"
                                        "  redis.call('DEL', " BLOCK ")\n"
                                        "  redis.call('ZREM', 'kvfs:blocks', ARGV[i])\n"
                                        "end\n"
                                        "return {" COUNTED "}\n";

static const char blocks_has[] = GUARD "local out = {seq}\n"
                                       "for i = 3, #ARGV do out[i - 1] = " IS_LISTED " end\n"
                                       "return out\n";

/* MGET, because GET would fail the whole batch for one key of another type. */
static const char blocks_get[] =
    GUARD "local out = {seq}\n"
          "for i = 3, #ARGV do\n"
          "  out[i - 1] = redis.call('MGET', " BLOCK ")[1] or " IS_LISTED "\n"
          "end\n"
          "return out\n";

static const char blocks_list[] = GUARD
    "local from = '(' .. ARGV[3]\n"
    "return {seq, redis.call('ZRANGEBYLEX', 'kvfs:blocks', from, '+', 'LIMIT', 0, ARGV[4])}\n";

static const char expiries_list[] = GUARD
    "local from, to = '(' .. ARGV[3], '(' .. ARGV[4]\n"
    "return {seq, redis.call('ZRANGEBYLEX', 'kvfs:expiries', from, to, 'LIMIT', 0, ARGV[5])}\n";

static const char expiries_drop[] = GUARD "redis.call('ZREM', 'kvfs:expiries', ARGV[3])\n"
                                          "return {" COUNTED "}\n";

static const char probe[] = GUARD LIGHT "return {" COUNTED "}\n";

static const char take[] =
    "if (redis.call('HGET', 'kvfs:owner', 'token') or '') ~= ARGV[1] then\n"
    "  return {err = 'KVFSMOVED'}\n"
    "end\n"
    "redis.call('DEL', 'kvfs:session')\n"
    "redis.call('HSETNX', 'kvfs:owner', 'format', 1)\n"
    "for i = 3, #ARGV, 2 do redis.call('HSET', 'kvfs:owner', ARGV[i], ARGV[i + 1]) end\n"
    "redis.call('SET', 'kvfs:session', ARGV[2])\n"
    "return {" COUNTED ", redis.call('ZCARD', 'kvfs:keys')}\n";

/* A late command of an earlier try must not take the session back. */
static const char again[] =
    "local token = redis.call('HGET', 'kvfs:owner', 'token')\n"
    "local seq = tonumber(redis.call('GET', 'kvfs:seq') or '0')\n"
    "local session = redis.call('GET', 'kvfs:session')\n"
    "if not token or not session then return {err = 'KVFSLOST all of it'} end\n"
    "if token ~= ARGV[1] then return {err = 'KVFSTAKEN'} end\n"
    "if seq < tonumber(ARGV[3]) then\n"
    "  redis.pcall('DEL', 'kvfs:none')\n" /* as LIGHT; it may be read-only */
    "  redis.pcall('HSET', 'kvfs:owner', 'lost', '1')\n"
    "  return {err = 'KVFSLOST the last ' .. (tonumber(ARGV[3]) - seq) .. ' changes'}\n"
    "end\n"
    "if tonumber(string.match(session, ':(%d+)$') or '0') >= tonumber(ARGV[2]) then\n"
    "  return {err = 'KVFSLATE'}\n"
    "end\n"
    "redis.call('DEL', 'kvfs:session')\n"
    "redis.call('HSET', 'kvfs:owner', 'run_id', ARGV[4])\n"
    "redis.call('SET', 'kvfs:session', token .. ':' .. ARGV[2])\n"
    "return {" COUNTED ", redis.call('ZCARD', 'kvfs:keys')}\n";

const char *redis_script_text(enum redis_script script)
{
    static const char *const texts[] = {
        [REDIS_PUT] = put,
        [REDIS_DROP] = drop,
        [REDIS_PIECE] = piece,
        [REDIS_FORGET] = forget,
        [REDIS_PAGE] = page,
        [REDIS_STATE_GET] = state_get,
        [REDIS_STATE_PUT] = state_put,
        [REDIS_BLOCKS_PUT] = blocks_put,
        [REDIS_BLOCKS_DROP] = blocks_drop,
        [REDIS_BLOCKS_HAS] = blocks_has,
        [REDIS_BLOCKS_GET] = blocks_get,
        [REDIS_BLOCKS_LIST] = blocks_list,
        [REDIS_PUT_ESSENTIAL] = put_essential,
        [REDIS_BLOCKS_PUT_ESSENTIAL] = blocks_put_essential,
        [REDIS_EXPIRIES_LIST] = expiries_list,
        [REDIS_EXPIRIES_DROP] = expiries_drop,
        [REDIS_PROBE] = probe,
        [REDIS_TAKE] = take,
        [REDIS_AGAIN] = again,
    };

    return texts[script];
}
