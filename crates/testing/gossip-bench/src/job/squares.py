"""Squares numbers in four processes, and checks the results. Prints the seconds from the list to its results.

Usage: squares.py ITEMS BATCH [JOB RESULTS]. Without a job it uses multiprocessing.
"""

import sys
import time

PROCESSES = 4


def square(item: str) -> int:
    return int(item) ** 2


def main() -> None:
    count, batch = int(sys.argv[1]), int(sys.argv[2])
    items = [str(number) for number in range(count)]
    started = time.perf_counter()
    if len(sys.argv) > 3:
        import gossip_rs

        job = gossip_rs.Job.create(sys.argv[3], items=items, results=sys.argv[4])

        @job.worker(batch=batch, processes=PROCESSES)
        def squares(items: list[str]) -> list[int]:
            return [square(item) for item in items]

        squares.run()
        results = job.results()
    else:
        import multiprocessing

        with multiprocessing.get_context("fork").Pool(PROCESSES) as pool:
            results = list(pool.imap(square, items, chunksize=batch))
    seconds = time.perf_counter() - started
    if results != [number * number for number in range(count)]:
        sys.exit("the results are wrong")
    print(seconds)


if __name__ == "__main__":
    main()
