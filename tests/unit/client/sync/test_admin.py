import pytest

from odradek.client import ClosedError, TopicExistsError


async def test_it_works_inside_a_running_loop_as_in_a_notebook(broker):
    with broker.admin() as admin:
        assert admin.create_topic("u", partition_count=2).partition_count == 2
        assert [topic.name for topic in admin.list_topics()] == ["t", "u"]
        with pytest.raises(TopicExistsError):
            admin.create_topic("u")
    with pytest.raises(ClosedError):
        admin.list_topics()
