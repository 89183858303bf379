"""A model of AWS on loopback, whose signatures are checked by botocore and by AWS's MSK signer.

    amazon.py LIFETIME_SECONDS REGION DOCUMENTS_FILE

It issues keys at /sts and /container, and answers an MSK token at /msk with its expiry. Any other
request must be signed, and the body of a bulk request is appended to the file. Prints
`ready HOST:PORT`, and then takes commands until its input ends:

    up, down    starts or stops the issuing of keys
    count       how many signatures were right, and how many wrong
    moto        starts moto with authentication; prints its address, a role and a user's key ID
"""

import base64
import contextlib
import gzip
import hashlib
import json
import logging
import os
import random
import sys
import threading
import time
from collections import Counter
from datetime import datetime, timezone
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from unittest.mock import Mock, patch
from urllib.parse import parse_qsl, urlsplit

import boto3
from aws_msk_iam_sasl_signer import MSKAuthTokenProvider
from botocore.auth import SIGV4_TIMESTAMP, SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import CredentialProvider, Credentials

LIFETIME, REGION, DOCUMENTS = sys.argv[1:]
keys: dict[str, tuple[Credentials, float]] = {}
verdicts: Counter[bool] = Counter()
is_down = threading.Event()
lock = threading.Lock()


def issue() -> dict[str, str]:
    name = f"MADEUP{len(keys)}"
    secret = base64.b64encode(random.randbytes(30)).decode()
    token = base64.b64encode(random.randbytes(random.randrange(100, 900))).decode()
    expiry = time.time() + int(LIFETIME)
    keys[name] = Credentials(name, secret, token), expiry
    text = datetime.fromtimestamp(expiry, timezone.utc).isoformat()
    return {"AccessKeyId": name, "SecretAccessKey": secret, "Token": token, "Expiration": text}


def token_parts(token: str) -> dict[str, str]:
    base, query = base64.urlsafe_b64decode(token + "==").decode().split("?")
    parts = dict(parse_qsl(query), base=base)
    del parts["User-Agent"]
    return parts


def check_token(token: str) -> tuple[bool, float]:
    ours = token_parts(token)
    key, expiry = keys[ours["X-Amz-Credential"].split("/")[0]]
    provider = Mock(CredentialProvider, load=lambda: key)
    signed_at = datetime.strptime(ours["X-Amz-Date"], SIGV4_TIMESTAMP).replace(tzinfo=timezone.utc)
    with patch("botocore.auth.get_current_datetime", return_value=signed_at):
        theirs, _ = MSKAuthTokenProvider.generate_auth_token_from_credentials_provider(REGION, provider)
    return ours == token_parts(theirs), expiry


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def check_request(self, body: bytes) -> tuple[bool, float]:
        fields = dict(part.strip(",").split("=") for part in self.headers["Authorization"].split()[1:])
        name, _, _, service, _ = fields["Credential"].split("/")
        key, expiry = keys[name]
        signed = {"host", *fields["SignedHeaders"].split(";")}
        signed |= {name.lower() for name in self.headers if name.lower().startswith("x-amz")}
        # Unlike `path`, the request line keeps repeated slashes.
        url = urlsplit(f"http://{self.headers['Host']}{self.requestline.split()[1]}")
        request = AWSRequest(
            self.command,
            url._replace(query="").geturl(),
            {name: self.headers[name] for name in signed - {"content-length"}},
            params=parse_qsl(url.query, keep_blank_values=True),
        )
        request.context["timestamp"] = self.headers["X-Amz-Date"]
        signer = SigV4Auth(key, service, REGION)
        text = signer.string_to_sign(request, signer.canonical_request(request))
        is_right = (
            fields["Signature"] == signer.signature(text, request)
            and self.headers["X-Amz-Content-Sha256"] == hashlib.sha256(body).hexdigest()
            and self.headers["X-Amz-Security-Token"] == key.token
        )
        return is_right, expiry

    def answer(self, body: bytes) -> tuple[int, str]:
        if self.path in ("/sts", "/container") and is_down.is_set():
            return 503, "down"
        if self.path == "/container":
            return 200, json.dumps(issue())
        if self.path == "/sts":
            xml = "".join(f"<{name}>{value}</{name}>" for name, value in issue().items())
            return 200, xml.replace("Token>", "SessionToken>")

        is_token = self.path == "/msk"
        is_right, expiry = check_token(body.decode()) if is_token else self.check_request(body)
        verdicts[is_right] += 1
        if not is_right:
            return 403, "The request signature we calculated does not match"
        if expiry < time.time():
            return 403, "The security token included in the request is expired"
        if is_token:
            return 200, str(int(expiry * 1000))
        if self.path.startswith("/_bulk"):
            with open(DOCUMENTS, "ab") as file:
                file.write(gzip.decompress(body) if self.headers["Content-Encoding"] else body)
        return 200, '{"errors":false}'

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"] or 0))
        with lock:
            status, text = self.answer(body)
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())

    do_GET = do_POST

    def handle(self) -> None:
        with contextlib.suppress(ConnectionError):
            super().handle()


def start_moto() -> str:
    # The four calls below need no signature, nor does the client's call to STS.
    os.environ["INITIAL_NO_AUTH_ACTION_COUNT"] = "5"
    from moto.server import ThreadedMotoServer

    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    server = ThreadedMotoServer("127.0.0.1", 0, verbose=False)
    server.start()
    address = f"127.0.0.1:{server.get_host_and_port()[1]}"

    iam = boto3.client("iam", REGION, endpoint_url=f"http://{address}")
    policy = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "*", "Resource": "*"}]}
    role = iam.create_role(RoleName="shop", AssumeRolePolicyDocument="{}")["Role"]["Arn"]
    iam.put_role_policy(RoleName="shop", PolicyName="all", PolicyDocument=json.dumps(policy))
    iam.create_user(UserName="shop")
    return f"{address} {role} {iam.create_access_key(UserName='shop')['AccessKey']['AccessKeyId']}"


def main() -> None:
    os.environ.update(AWS_EC2_METADATA_DISABLED="true", AWS_ACCESS_KEY_ID="made-up", AWS_SECRET_ACCESS_KEY="made-up")
    random.seed(1)
    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    print(f"ready 127.0.0.1:{server.server_port}", flush=True)

    commands = {
        "up": is_down.clear,
        "down": is_down.set,
        "count": lambda: f"{verdicts[True]} {verdicts[False]}",
        "moto": start_moto,
    }
    for line in sys.stdin:
        print("ok", commands[line.strip()]() or "", flush=True)


if __name__ == "__main__":
    main()
