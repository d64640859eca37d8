"""Certificates from kvctl renew themselves for as long as their CA lasts."""
import re
import ssl

import pytest

from clusters.aging import EXPIRY, AgingCluster
from kvctl import kvctl
from kvtest import wait_until

CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----\n", re.S)


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(AgingCluster)


def test_a_running_node_is_accepted_for_twenty_years_by_clients_with_wrong_clocks(cluster):
    cluster.start()
    assert cluster.renewal() == ("automatic", 7300)
    assert b"Note" not in kvctl(cluster, "status").stdout
    cluster.key.unlink()  # the renewals are in memory
    for day in 200, 564, 566, 826, 929, 931, 3000, 7099, 400:  # the last step corrects a clock that was ahead
        cluster.set_day(day)
        assert cluster.is_accepted_on(day - 200) and cluster.is_accepted_on(day + 200), day
    cluster.set_day(7299)
    assert cluster.is_accepted_on(7299)


def test_a_node_starts_after_its_first_certificate_has_expired(cluster):
    cluster.set_day(3000)
    cluster.start(wait=False)
    cluster.wait_logged(1, " listening ")
    assert cluster.is_accepted_on(3000)


def test_status_notes_a_key_without_renewals_until_the_next_bundle(cluster):
    cluster.key.write_text(CERTIFICATE.sub("", cluster.key.read_text()))
    cluster.start()
    assert cluster.renewal() == ("missing", 825)
    text = kvctl(cluster, "status").stdout.decode()
    assert "do not renew themselves: node-1." in text and "kvctl bundle" in text and "No problems found" in text
    before = cluster.metric(1, EXPIRY)
    kvctl(cluster, "bundle", "node-1")
    wait_until(lambda: cluster.metric(1, EXPIRY) != before, 30, "the node loads its renewals")
    assert cluster.renewal() == ("automatic", 7300)


def test_a_chosen_lifetime_gets_no_renewals(cluster):
    kvctl(cluster, "cert", "node-1", "--days", "900")
    assert not CERTIFICATE.search(cluster.key.read_text())
    cluster.start()
    assert cluster.renewal() == ("manual", 900)


@pytest.mark.parametrize("difference", ["none", "issuer", "hosts", "key", "lifetime"])
def test_renewals_never_displace_a_users_own_certificate(cluster, difference):
    renewals = "".join(CERTIFICATE.findall(cluster.key.read_text()))
    new_key = "-nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256"
    cluster.openssl(f"req -x509 {new_key} -keyout own.key -out own.pem -subj /CN=own -days 7300 "
                    "-addext keyUsage=critical,keyCertSign")
    with open(cluster.dir / "ca.pem", "a") as cas:
        cas.write((cluster.dir / "own.pem").read_text())
    if difference == "key":
        cluster.key.write_text((cluster.dir / "own.key").read_text() + renewals)
    issuer = "own" if difference == "issuer" else "ca"
    hosts = "DNS:localhost,DNS:node-1" + (",DNS:more.example" if difference == "hosts" else "")
    days = 100 if difference == "lifetime" else 800
    cluster.openssl(f"req -x509 -key node-1.key -CA {issuer}.pem -CAkey {issuer}.key -out node-1.pem -subj /OU=mine "
                    f"-days {days} -addext subjectAltName={hosts} -addext basicConstraints=CA:FALSE")
    cluster.start()
    is_renewed = difference == "none"
    assert cluster.renewal() == (("automatic", 7300) if is_renewed else ("manual", days))
    cluster.set_day(700)
    assert (cluster.served() != cluster.pem.read_text()) == is_renewed


def test_the_reported_series_ends_before_a_damaged_renewal(cluster):
    text = cluster.key.read_text()
    third = CERTIFICATE.findall(text)[2]
    der = ssl.PEM_cert_to_DER_cert(third)
    cluster.key.write_text(text.replace(third, ssl.DER_cert_to_PEM_cert(der[:-1] + bytes([der[-1] ^ 1]))))
    cluster.start()
    assert cluster.renewal() == ("automatic", 2 * 365 + 825)
