"""RQ on its defaults. The worker is `rq worker --url URL`; see redis_teams/programs.rs."""

import os
import sys
from urllib.parse import urlsplit

from redis import Redis
from rq import Queue, Worker

URL = os.environ["REDIS_URL"]
USER = urlsplit(URL).username
PATIENCE = 50


def sign(number):
    return [USER, number]


if __name__ == "__main__":
    queue, n = Queue(connection=Redis.from_url(URL)), 0
    while not os.path.exists(sys.argv[1]):
        n += 1
        result = queue.enqueue("rq_app.sign", n, job_id=f"job-{n}").latest_result(timeout=PATIENCE)
        assert result and result.return_value == [USER, n], result and vars(result)
        print("round ", end="", flush=True)
    (worker,) = Worker.all(queue=queue)
    counts = (queue.finished_job_registry.count, worker.successful_job_count, worker.failed_job_count)
    assert counts == (n, n, 0), (n, counts)
    print("all held")
