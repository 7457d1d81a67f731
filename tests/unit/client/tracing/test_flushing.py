from types import SimpleNamespace

from odradek.client.tracing import flushing


def test_a_slow_collector_costs_a_busy_process_little_and_a_quiet_one_exports_each_job(monkeypatch):
    state = SimpleNamespace(now_s=0.0, exports=0)

    def flush(wait_s):
        state.now_s += wait_s
        state.exports += 1

    def exports_of(job_count, job_s):
        state.exports = 0
        for _ in range(job_count):
            state.now_s += job_s
            flushing.flush_after_job()
        return state.exports

    monkeypatch.setattr(flushing, "monotonic", lambda: state.now_s)
    monkeypatch.setattr(flushing, "flush", flush)
    monkeypatch.setattr(flushing, "_earned_at", 0.0)
    assert exports_of(10, 0.001) == 10
    assert 15 < exports_of(10_000, 0.001) < 25  # 5% of ten seconds
    assert exports_of(100, 1.0) == 100
