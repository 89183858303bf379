"""Logs in from the root of the image, which has no shell. `.ci/image` runs it on a private network.

Usage: image_logins.py ROOT USER
"""

import ssl
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

ROOT, USER = sys.argv[1:]
COMMAND = "/usr/local/bin/logdrive"
DATA = "/var/lib/logdrive"
ANSWERS = {
    "/token": b'{"access_token":"issued"}',
    "/sts": b"<AccessKeyId>ISSUED</AccessKeyId><SecretAccessKey>made-up</SecretAccessKey>",
}
authorizations: list[str] = []


class Handler(BaseHTTPRequestHandler):
    """An issuer and a store."""

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        authorizations.append(self.headers["Authorization"])
        body = ANSWERS.get(self.path, b"{}")

        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def serve() -> str:
    """Returns the URL of a server that only the image's own file of roots vouches for."""
    key = f"{ROOT}{DATA}/server.key"
    certificate = f"{ROOT}{DATA}/server.pem"
    request = "openssl req -x509 -newkey ed25519 -nodes -subj /CN=server"
    extensions = "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
    files = ["-keyout", key, "-out", certificate]
    subprocess.run([*request.split(), *extensions.split(), *files], check=True)
    roots = f"{ROOT}/etc/ssl/certs/ca-certificates.crt"
    subprocess.run(["mount", "--bind", certificate, roots], check=True)

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"https://127.0.0.1:{server.server_port}"


def ship(url: str, **variables: str) -> str:
    """Delivers a line, and returns the Authorization header of its request."""
    command = ["chroot", "--userspec", USER, ROOT, COMMAND, "ship", "--deadline=1m", "--to", url]
    environment = {"PATH": "/usr/sbin:/usr/bin:/bin", **variables}
    subprocess.run(command, input=b"hello\n", env=environment, check=True)
    return authorizations[-1]


def main() -> None:
    assert not list(Path(ROOT).glob("bin/sh")) and not list(Path(ROOT).glob("usr/**/sh"))
    server = serve()
    url = f"{server}/logs?sasl.mechanism=oauthbearer"

    oauth = f"sasl.token_url={server}/token&sasl.username=shop&sasl.password_variable=SECRET"
    assert ship(f"{url}&{oauth}", SECRET="made-up") == "Bearer issued"
    assert ship(f"{url}&sasl.token_command={COMMAND} --version").startswith("Bearer logdrive")

    Path(f"{ROOT}{DATA}/identity").write_text("made-up")
    signature = ship(
        f"{server}/v1/logs?aws.credentials=environment",
        AWS_REGION="eu-west-1",
        AWS_ENDPOINT_URL_STS=f"{server}/sts",
        AWS_ROLE_ARN="shop",
        AWS_WEB_IDENTITY_TOKEN_FILE=f"{DATA}/identity",
    )
    assert signature.startswith("AWS4-HMAC-SHA256 Credential=ISSUED/")


if __name__ == "__main__":
    main()
