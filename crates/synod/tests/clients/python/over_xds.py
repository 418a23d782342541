"""Calls xds:///greeting until Ctrl-C, and says who answers and what fails."""

import signal
import time

import grpc

NAME = b"\x0a\x02Py"
GREETING = b"\x0a\x0aHello, Py!\x12"

stopped: list[int] = []
signal.signal(signal.SIGINT, lambda number, _: stopped.append(number))
seen: set[bytes] = set()
calls = failed = 0
with grpc.insecure_channel("xds:///greeting") as channel:
    greet = channel.unary_unary("/greeting.Greeter/Greet")
    while not stopped:
        time.sleep(0.002)
        calls += 1
        try:
            answer = greet(NAME, timeout=30)
        except grpc.RpcError as error:
            failed += 1
            print("Greet fails:", error.details(), flush=True)
            continue
        assert answer.startswith(GREETING), answer
        if answer not in seen:
            seen.add(answer)
            print("answered by", answer[len(GREETING) + 1 :].decode(), flush=True)
print(f"{calls} calls, {failed} failed")
