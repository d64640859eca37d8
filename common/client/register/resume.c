/* resume.c - the state of a resumable write. */
#include "common/client/register/resume.h"

#include <string.h>

void write_resume_fini(struct write_resume *r)
{
    buf_fini(&r->key);
    buf_fini(&r->landings);
    *r = (struct write_resume){0};
}

bool write_resume_has_begun(const struct write_resume *r)
{
    return r->trace.fate != FATE_UNSENT || r->undecided;
}

enum write_fate write_resume_fate_in(const struct write_resume *r, struct span key,
                                     const struct record *cur)
{
    if (r->trace.fate == FATE_UNSENT)
        return FATE_UNSENT;
    return r->trace.fate == FATE_IN_DOUBT && span_eq(buf_span(&r->key), key)
               ? trace_fate_in(&r->trace, cur)
               : FATE_HIDDEN;
}

bool write_resume_has_made(const struct write_resume *r, uint64_t generation)
{
    return generation == generation_after(generation, trace_generation(&r->trace));
}

int resume_note_draft(struct write_resume *r, struct span key, const struct record *cur,
                      bool appends)
{
    struct landing at = {0}, last;

    if (r->trace.fate == FATE_UNSENT) {
        buf_clear(&r->landings);
        buf_set(&r->key, key);
    }
    if (record_is_live(cur))
        at = (struct landing){cur->size, record_generation(cur)};
    if (appends && !(resume_next_landing(r, &last) && memcmp(&at, &last, sizeof(at)) == 0))
        buf_add(&r->landings, &at, sizeof(at));
    return r->key.err < 0 ? r->key.err : r->landings.err;
}

bool resume_next_landing(const struct write_resume *r, struct landing *out)
{
    if (r->landings.len == 0)
        return false;
    memcpy(out, r->landings.data + r->landings.len - sizeof(*out), sizeof(*out));
    return true;
}

void resume_note_absent(struct write_resume *r, const struct record *now)
{
    struct landing at;

    if (!resume_next_landing(r, &at))
        return;
    /* Missing bytes prove nothing if the value was replaced. Format 1 does not show that. */
    if (!record_is_live(now) || (now->generation != 0 && now->generation != at.generation))
        r->undecided = true;
    r->landings.len -= sizeof(at);
}

void resume_end_search(struct write_resume *r, bool appends)
{
    r->undecided |= !appends;
    r->trace.fate = FATE_UNSENT;
}
