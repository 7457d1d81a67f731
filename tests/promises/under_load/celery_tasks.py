"""The task of the Celery worker. It notes its number in the journal when it has succeeded."""

import time

from celery import shared_task
from celery.exceptions import Reject
from tests.promises.under_load.holding import was_held
from tests.support.clients.task_workers import note


@shared_task(bind=True)
def work(self, number, fails_once):
    if was_held():
        raise Reject("held through a restart", requeue=True)
    if fails_once and not self.request.retries:
        raise self.retry(countdown=1)
    time.sleep(0.1)
    note(number)
