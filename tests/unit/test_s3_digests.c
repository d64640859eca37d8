/* test_s3_digests.c - CRCs against their definition, and signatures against AWS's examples. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "common/proto/crc.h"
#include "node/s3/protocol/signature.h"

#define SECRET "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"
#define EXAMPLE_TIME_S 1369353600

static void crcs_have_their_check_values(void **state)
{
    (void)state;
    assert_int_equal(crc_add(CRC_32, 0, span_str("123456789")), 0xCBF43926);
    assert_int_equal(crc_add(CRC_32C, 0, span_str("123456789")), 0xE3069283);
    assert_int_equal(crc_add(CRC_64_NVME, 0, span_str("123456789")), 0xAE8B14860A799888);
}

static void a_crc_is_the_same_continued_or_joined_at_any_cut(void **state)
{
    uint8_t bytes[300];

    (void)state;
    for (size_t i = 0; i < sizeof(bytes); i++)
        bytes[i] = (uint8_t)(i * i + 7);
    for (enum crc_kind kind = 0; kind < N_CRC_KINDS; kind++) {
        uint64_t whole = 0;

        for (size_t i = 0; i < sizeof(bytes); i++)
            whole = crc_add(kind, whole, span_of(bytes + i, 1));
        for (size_t cut = 0; cut <= sizeof(bytes); cut++) {
            struct span rest = span_of(bytes + cut, sizeof(bytes) - cut);
            uint64_t first = crc_add(kind, 0, span_of(bytes, cut));

            assert_int_equal(crc_add(kind, first, rest), whole);
            assert_int_equal(crc_join(kind, first, crc_add(kind, 0, rest), rest.len), whole);
        }
    }
}

/* Takes the headers, and checks a GET of /test.txt with them. */
static void expect_signed(struct fields *headers, const char *query_text, const char *payload_hash,
                          int64_t valid_s)
{
    struct fields query = {0};
    struct signed_request rq = {"GET", span_str("/test.txt"), &query, headers,
                                .payload_hash = payload_hash};
    struct sigv4_chain chain;
    struct signature s;

    fields_add(headers, "Host", "examplebucket.s3.amazonaws.com");
    assert_int_equal(fields_parse_query(&query, span_str(query_text), NULL), S3_OK);
    assert_int_equal(signature_parse(headers, &query, &s, NULL), S3_OK);
    assert_string_equal(s.access_key, "AKIAIOSFODNN7EXAMPLE");
    assert_int_equal(sigv4_verify(&s, &rq, SECRET, &chain, NULL), S3_OK);
    assert_int_equal(sigv4_verify(&s, &rq, "other", &chain, NULL), S3_SIGNATURE_DOES_NOT_MATCH);
    assert_int_equal(signature_check_time(&s, EXAMPLE_TIME_S + valid_s, NULL), S3_OK);
    assert_int_not_equal(signature_check_time(&s, EXAMPLE_TIME_S + valid_s + 1, NULL), S3_OK);
    fields_fini(&query);
    fields_fini(headers);
}

static void a_signed_header_is_valid_for_15_minutes(void **state)
{
    struct fields headers = {0};

    (void)state;
    fields_add(&headers, "Range", "bytes=0-9");
    fields_add(&headers, "x-amz-content-sha256", SIGV4_EMPTY_SHA256);
    fields_add(&headers, "x-amz-date", "20130524T000000Z");
    fields_add(&headers, "Authorization",
               "AWS4-HMAC-SHA256 Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/"
               "aws4_request,SignedHeaders=host;range;x-amz-content-sha256;x-amz-date,Signature="
               "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41");
    expect_signed(&headers, "", SIGV4_EMPTY_SHA256, 900);
}

static void a_presigned_url_is_valid_until_it_expires(void **state)
{
    (void)state;
    expect_signed(&(struct fields){0},
                  "X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=AKIAIOSFODNN7EXAMPLE"
                  "%2F20130524%2Fus-east-1%2Fs3%2Faws4_request&X-Amz-Date=20130524T000000Z&"
                  "X-Amz-Expires=86400&X-Amz-SignedHeaders=host&X-Amz-Signature="
                  "aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404",
                  SIGV4_UNSIGNED, 86399);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(crcs_have_their_check_values),
        cmocka_unit_test(a_crc_is_the_same_continued_or_joined_at_any_cut),
        cmocka_unit_test(a_signed_header_is_valid_for_15_minutes),
        cmocka_unit_test(a_presigned_url_is_valid_until_it_expires),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
