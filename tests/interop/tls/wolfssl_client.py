"""Logs in by IMAP over TLS 1.3 with Debian 12's wolfSSL, and prints the replies: wolfssl_client.py HOST PORT"""

import ctypes
import socket
import sys

VERIFY_NONE = 0
SUCCESS = 1


def main() -> None:
    """Exits with 1 if TLS fails."""
    library = ctypes.CDLL("libwolfssl.so.35")
    for function in library.wolfTLSv1_3_client_method, library.wolfSSL_CTX_new, library.wolfSSL_new:
        function.restype = ctypes.c_void_p
    library.wolfSSL_Init()
    context = ctypes.c_void_p(library.wolfSSL_CTX_new(ctypes.c_void_p(library.wolfTLSv1_3_client_method())))
    library.wolfSSL_CTX_set_verify(context, VERIFY_NONE, None)
    tls = ctypes.c_void_p(library.wolfSSL_new(context))
    with socket.create_connection((sys.argv[1], int(sys.argv[2]))) as connection:
        library.wolfSSL_set_fd(tls, connection.fileno())
        if library.wolfSSL_connect(tls) != SUCCESS:
            sys.exit("the handshake has failed")
        answer = ctypes.create_string_buffer(4096)
        for command in b"", b"a LOGIN ann secret\r\n":
            library.wolfSSL_write(tls, command, len(command))
            length = library.wolfSSL_read(tls, answer, len(answer))
            if length <= 0:
                sys.exit(f"wolfSSL has failed with error {library.wolfSSL_get_error(tls, length)}")
            sys.stdout.buffer.write(answer.raw[:length])


if __name__ == "__main__":
    main()
