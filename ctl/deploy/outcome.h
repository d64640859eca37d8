/* outcome.h - the result of a check that kvctl install makes after its changes. */
#ifndef KVFS_CTL_DEPLOY_OUTCOME_H
#define KVFS_CTL_DEPLOY_OUTCOME_H

#define START_OVER_ADVICE "see docs/operations/deploy.md#start-over"

/* From best to worst. With the last two, a check gives the cause and the remedy in its err. */
enum outcome {
    OUTCOME_WORKS,
    OUTCOME_UNCONFIRMED, /* a warning: a correct installation can look like this in an outage */
    OUTCOME_BROKEN,
};

#endif
