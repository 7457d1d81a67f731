import pytest

from odradek.node.runtime.machine_limits import allowed_bytes, allowed_cpus


def mount(root, mount_point, kind, controllers):
    """Returns a line of mountinfo. Only cgroup v1 names its controllers there."""
    options = f"rw,{controllers}" if kind == "cgroup" else "rw"
    return f"40 36 0:36 {root} {mount_point} rw shared:9 - {kind} none {options}\n"


@pytest.mark.parametrize(
    ("cgroup", "root", "kind", "files"),
    [
        ("0::/", "/", "cgroup2", {"memory.max": 500}),
        ("0::/a/b", "/", "cgroup2", {"a/b/memory.max": "max", "a/memory.max": 500, "c/memory.max": 1}),
        ("0::/a", "/", "cgroup2", {"a/memory.max": 900, "a/memory.high": 500}),
        ("4:memory:/docker/x\n0::/", "/docker/x", "cgroup", {"memory.limit_in_bytes": 500}),
        ("4:cpu,memory:/a/b\n1:pids:/c", "/", "cgroup", {"a/memory.limit_in_bytes": 500}),
    ],
)
def test_the_lowest_limit_of_the_cgroup_and_its_ancestors_counts(tmp_path, cgroup, root, kind, files):
    assert allowed_bytes(tmp_path) > 1 << 26, "without cgroups, the memory of the machine"
    (tmp_path / "cgroup").write_text(cgroup)
    (tmp_path / "mountinfo").write_text(mount(root, tmp_path, kind, "cpu,memory"))
    for name, limit in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{limit}\n")
    assert allowed_bytes(tmp_path) == 500


def test_the_mounts_of_other_controllers_are_not_searched(tmp_path):
    (tmp_path / "cgroup").write_text("4:memory:/\n1:pids:/")
    (tmp_path / "mountinfo").write_text(mount("/", tmp_path, "cgroup", "pids"))
    (tmp_path / "memory.limit_in_bytes").write_text("500\n")
    assert allowed_bytes(tmp_path) > 500


@pytest.mark.parametrize(
    ("kind", "files", "cpus"),
    [
        ("cgroup2", {"a/cpu.max": "max 100000"}, 8),
        ("cgroup2", {"a/cpu.max": "max 100000", "cpu.max": "250000 100000"}, 3),
        ("cgroup2", {"a/cpu.max": "1600000 100000"}, 8),
        ("cgroup", {"a/cpu.cfs_quota_us": -1, "a/cpu.cfs_period_us": 100000}, 8),
        ("cgroup", {"a/cpu.cfs_quota_us": 50000, "a/cpu.cfs_period_us": 100000}, 1),
    ],
)
def test_the_affinity_and_the_quota_limit_the_cpus(tmp_path, monkeypatch, kind, files, cpus):
    monkeypatch.setattr("os.sched_getaffinity", lambda _: set(range(8)), raising=False)
    (tmp_path / "cgroup").write_text("0::/a" if kind == "cgroup2" else "3:cpu,cpuacct:/a\n2:cpuset:/b")
    (tmp_path / "mountinfo").write_text(mount("/", tmp_path, kind, "cpu,cpuacct"))
    (tmp_path / "a").mkdir()
    for name, text in files.items():
        (tmp_path / name).write_text(f"{text}\n")
    assert allowed_cpus(tmp_path) == cpus
