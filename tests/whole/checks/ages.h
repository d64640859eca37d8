/* ages.h - expiry rules, while days pass and clocks are wrong. */
#ifndef KVFS_TESTS_WHOLE_CHECKS_AGES_H
#define KVFS_TESTS_WHOLE_CHECKS_AGES_H

/*
 * No file may go before its rule's age by the true time, and each must go soon after. It needs a
 * healthy cluster without mounts, and leaves the clocks days ahead, so nothing may follow it.
 */
void check_expiry_rules(void);

#endif
