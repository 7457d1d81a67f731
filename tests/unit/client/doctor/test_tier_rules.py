"""The rules about tiered storage, for the cases that `tests/sim/tiers/test_status` does not bring about."""

from odradek.client.descriptions import LogDir
from odradek.client.doctor.diagnosis import diagnose
from odradek.client.doctor.facts import Facts
from odradek.client.tiers import PartitionTiers, UnreadableRange

HOUR_MS = 3_600_000


def only_finding(*tiers, **facts):
    (finding,) = diagnose(Facts(tiers=tiers, **facts))
    return finding


def test_an_outage_is_one_finding_with_the_error_of_the_oldest_wait():
    tiers = (
        PartitionTiers(
            "t", index, waiting_bytes=1024, waiting_ms=index * HOUR_MS, upload_error=f"error {index}"
        )
        for index in range(1, 101)
    )
    finding = only_finding(*tiers)
    assert finding.problem.startswith("100.0 KiB of 100 partitions wait")
    assert finding.problem.endswith(": error 100.")


def test_a_transaction_that_the_user_cannot_see_has_only_its_producer():
    held = PartitionTiers("t", 0, waiting_ms=HOUR_MS, transaction_offset=0, transaction_producer_id=7)
    assert "An open transaction of producer 7" in only_finding(held).problem


def test_the_trim_passes_the_last_of_many_gaps():
    gaps = tuple(UnreadableRange(start, start + 5) for start in range(0, 50, 10))
    finding = only_finding(PartitionTiers("t", 2, local_start_offset=45, unreadable=gaps))
    assert "offsets 0 to 4 (in neither tier)" in finding.problem and "2 further ranges" in finding.problem
    assert "`odradek topic trim-prefix -p 2 -o 45 t`" in finding.advice


def test_lost_records_that_the_disks_still_have_can_be_saved():
    lost = (UnreadableRange(10, 20, "name", "it is missing"),)
    finding = only_finding(PartitionTiers("t", 0, local_start_offset=10, unreadable=lost))
    assert "still on its disks" in finding.problem
    assert finding.advice.startswith("Raise the local retention")


def test_the_advice_on_a_filling_disk_names_the_uploads():
    log_dirs = ((1, LogDir("/d", 100, 5)),)
    assert "while their uploads work" in only_finding(PartitionTiers("t", 0), log_dirs=log_dirs).advice
    assert "while their uploads work" not in only_finding(log_dirs=log_dirs).advice


def test_many_small_objects_get_a_note():
    def of_two_partitions(count, size):
        return [PartitionTiers("t", index, remote_bytes=count * size, object_count=count) for index in (0, 1)]

    assert "10,000 small objects" in only_finding(*of_two_partitions(5000, 1000)).problem
    assert not diagnose(Facts(tiers=of_two_partitions(4999, 1000)))
    assert not diagnose(Facts(tiers=of_two_partitions(5000, 1 << 20)))
