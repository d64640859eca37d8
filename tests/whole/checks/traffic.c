/*
 * traffic.c - shows the checks each message that a client sends. Mounts and nodes probe all the
 * time, so this is also where their reach is sampled.
 */
#include "common/proto/key_class.h"
#include "common/proto/message.h"
#include "tests/whole/checks/identities.h"
#include "tests/whole/checks/lapses.h"
#include "tests/whole/checks/leases.h"
#include "tests/whole/checks/reach.h"
#include "tests/whole/checks/staging.h"
#include "tests/whole/machines/mounts.h"
#include "tests/whole/sched/replaces.h"

static void note_proposal(struct span key, const struct record *rec)
{
    enum key_class class = key_class_of(key);

    if (class == KEY_LEASE)
        leases_note_proposal(session_of_thread(), key, rec);
    else if (class == KEY_USER || class == KEY_HOME)
        identities_note_proposal(session_of_thread(), key, rec);
}

REPLACES(message_encode);
void __wrap_message_encode(struct buf *out, const struct message *m)
{
    uint64_t previous_us = reach_sample();

    if (previous_us != 0) {
        leases_sample(previous_us);
        lapses_sample(previous_us);
    }
    if (m->kind == MSG_ACCEPT)
        note_proposal(m->key, &m->record);
    else if (m->kind == MSG_STAGE)
        staging_note_upload(session_of_thread(), m->key);
    __real_message_encode(out, m);
}
