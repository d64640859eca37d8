/* heartbeat.c - a restarted plugin cannot know whether the lease exists, so it assumes that. */
#include "csi/plugin/heartbeat.h"

#include <errno.h>
#include <stdio.h>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "csi/plugin/admission.h"
#include "csi/plugin/loss.h"

#define RENEW_US (LEDGER_USER_LEASE_MS * UINT64_C(1000) / 6)
#define NO_LEASE UINT64_MAX /* as renew_us */

static void change(struct volume *v, bool is_in_use)
{
    char worker[LEDGER_WORKER_LEN_MAX + 1];
    struct ledger_key key = {LEDGER_USER, v->name.handle, worker};
    struct ledger ledger = volume_ledger(v);
    char text[sizeof("4294967295\n\n") + sizeof(v->plugin->node_name)];
    struct err why = {""};
    int err = 0;

    if (v->spec.sharing == SHARING_EXCLUSIVE) {
        v->memory->renew_us = NO_LEASE;
        return;
    }
    (void)snprintf(worker, sizeof(worker), "%s%s", v->plugin->id, v->name.suffix);
    (void)snprintf(text, sizeof(text), "%u\n%s\n", LEDGER_USER_LEASE_MS, v->plugin->node_name);
    if (is_in_use)
        err = ledger_write(&ledger, key, LEDGER_ANY_SEQ, span_str(text), &why);
    else if (v->memory->renew_us != NO_LEASE)
        err = ledger_remove(&ledger, key, LEDGER_ANY_SEQ, &why);
    if (volumes_lack_ledger(v->plugin, err, &why))
        err = 0;
    if (err < 0 && err != -EHOSTDOWN && err != v->memory->renew_err) /* mounts log an outage */
        log_event(EVENT_RECORD_NOT_STORED, "volume=%s reason=%s", v->name.text, log_text(why.msg));
    v->memory->renew_err = err;
    v->memory->renew_us = err == 0 && !is_in_use ? NO_LEASE : clock_now_us() + RENEW_US;
}

void heartbeat_send(struct volume *v)
{
    change(v, true);
}

void heartbeat_stop(struct volume *v)
{
    change(v, false);
}

void heartbeat_update(struct volume *v)
{
    change(v, admission_has_pods(v) || loss_is_possible(v));
}
