"""Connects with Python's default checks, which are strict: strict_tls.py PORT CA [CERT KEY].

Prints the serial number of the server's certificate, or the reason why TLS failed.
"""

import socket
import ssl
import sys

context = ssl.create_default_context(cafile=sys.argv[2])
# In TLS 1.2, a client learns during the handshake that it is rejected.
context.maximum_version = ssl.TLSVersion.TLSv1_2
if len(sys.argv) > 3:
    context.load_cert_chain(sys.argv[3], sys.argv[4])
with socket.create_connection(("127.0.0.1", int(sys.argv[1])), timeout=60) as plain:
    try:
        with context.wrap_socket(plain, server_hostname="127.0.0.1") as connection:
            print("serial", (connection.getpeercert() or {})["serialNumber"])
    except ssl.SSLError as error:
        print("refused", error)
