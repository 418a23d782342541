"""A Thrift server for `string greet(1: string name)` or, given a gateway's port, its client."""

import sys

from thrift.protocol.TBinaryProtocol import TBinaryProtocol
from thrift.Thrift import TMessageType, TType
from thrift.transport.TSocket import TServerSocket, TSocket
from thrift.transport.TTransport import TFramedTransport, TTransportException


def write(protocol, kind, sequence, text):
    protocol.writeMessageBegin("greet", kind, sequence)
    protocol.writeFieldBegin("text", TType.STRING, 1 if kind == TMessageType.CALL else 0)
    protocol.writeString(text)
    protocol.writeFieldStop()
    protocol.trans.flush()


def read(protocol):
    _, _, sequence = protocol.readMessageBegin()
    protocol.readFieldBegin()
    text = protocol.readString()
    assert protocol.readFieldBegin()[1] == TType.STOP
    return sequence, text


def run_server():
    server = TServerSocket("127.0.0.1", 0)
    server.listen()
    print(f"127.0.0.1:{server.handle.getsockname()[1]}", flush=True)
    protocol = TBinaryProtocol(TFramedTransport(server.accept()))
    try:
        while True:
            sequence, name = read(protocol)
            write(protocol, TMessageType.REPLY, sequence, f"Hello, {name}!")
    except TTransportException:
        protocol.trans.close()


def run_client(port):
    protocol = TBinaryProtocol(TFramedTransport(TSocket("127.0.0.1", port)))
    protocol.trans.open()
    names = ["Ann"] * 100 + ["x" * 2_000_000]
    for sequence, name in enumerate(names):
        write(protocol, TMessageType.CALL, sequence, name)
        assert read(protocol) == (sequence, f"Hello, {name}!")
    print(len(names), "calls")


if len(sys.argv) > 1:
    run_client(int(sys.argv[1]))
else:
    run_server()
