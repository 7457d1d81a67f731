from tests.support.controller_fixtures import *  # noqa: F403
