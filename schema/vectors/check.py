#!/usr/bin/python3
"""Verifies the test vectors in this directory.

This is an independent implementation of the formats in PROTOCOL.md. It shares no code with the
server or agent, and doubles as a compact example for agents written in other languages.

Requires cryptography and argon2-cffi (on Debian: python3-cryptography and python3-argon2).
"""

import base64
import hashlib
import hmac
import json
import pathlib
import re
import sys

from argon2.low_level import Type, hash_secret_raw
from cryptography import x509
from cryptography.exceptions import InvalidSignature, InvalidTag
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, x25519
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

SIGNER_USAGE = "1.3.6.1.4.1.32473.2451.1"


class VerificationError(Exception):
    """A message failed verification. The argument is the error code."""


def require(condition, code="signature_invalid"):
    if not condition:
        raise VerificationError(code)


# Keys


def spki(public):
    return public.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)


def raw(public):
    return public.public_bytes(Encoding.Raw, PublicFormat.Raw)


def key_hash(public):
    return hashlib.sha256(spki(public)).hexdigest()


def key_id(public):
    return key_hash(public)[:16]


def verify(public, signature, message):
    try:
        public.verify(signature, message)
    except InvalidSignature:
        raise VerificationError("signature_invalid") from None


# Envelopes


def signing_input(tag, node, seq, data):
    return tag.encode() + len(node).to_bytes(2, "big") + node.encode() + seq.to_bytes(8, "big") + data.encode()


def verify_envelope(envelope, tag, node, keys):
    require(envelope["key"] in keys and envelope["seq"] > 0)
    message = signing_input(tag, node, envelope["seq"], envelope["data"])
    verify(keys[envelope["key"]], base64.b64decode(envelope["signature"]), message)
    return message


def check_envelope(case):
    public = ed25519.Ed25519PublicKey.from_public_bytes(bytes.fromhex(case["public_key"]))
    message = verify_envelope(case["envelope"], case["tag"], case["node_id"], {key_id(public): public})
    assert message.hex() == case["input"]
    private = ed25519.Ed25519PrivateKey.from_private_bytes(bytes.fromhex(case["seed"]))
    assert private.sign(message) == base64.b64decode(case["envelope"]["signature"])


# Trust document


def certificates(document, field):
    return [x509.load_pem_x509_certificate(text.encode()) for text in document.get(field, [])]


def fingerprint(certificate):
    return certificate.fingerprint(hashes.SHA256()).hex()


def signed_by(certificate, ca):
    algorithm = ec.ECDSA(certificate.signature_hash_algorithm)
    try:
        ca.public_key().verify(certificate.signature, certificate.tbs_certificate_bytes, algorithm)
    except InvalidSignature:
        return False
    return True


def is_signer(certificate):
    usage = certificate.extensions.get_extension_for_class(x509.ExtendedKeyUsage)
    return [oid.dotted_string for oid in usage.value] == [SIGNER_USAGE]


def check_trust(case):
    document = json.loads(case["envelope"]["data"])
    pinned = [ca for ca in certificates(document, "cas") if fingerprint(ca) == case["pin"]]
    require(pinned)
    signers = certificates(document, "signing_certificates")
    keys = {key_id(s.public_key()): s.public_key() for s in signers if signed_by(s, pinned[0]) and is_signer(s)}
    verify_envelope(case["envelope"], "beckon-trust:v1", case["node_id"], keys)
    # Another CA is trusted only if the pinned CA has cross-signed its key.
    cross_certificates = certificates(document, "cross_certificates")
    cross_signed = [spki(c.public_key()) for c in cross_certificates if signed_by(c, pinned[0])]
    trusted = [ca for ca in certificates(document, "cas") if ca == pinned[0] or spki(ca.public_key()) in cross_signed]
    assert [fingerprint(ca) for ca in trusted] == case["trusted_pins"]


# Sealed data: RFC 9180 in base mode, with DHKEM(X25519, HKDF-SHA256), HKDF-SHA256 and AES-256-GCM

KEM = b"KEM" + (0x0020).to_bytes(2, "big")
SUITE = b"HPKE" + (0x0020).to_bytes(2, "big") + (0x0001).to_bytes(2, "big") + (0x0002).to_bytes(2, "big")


def extract(suite, salt, label, secret):
    return hmac.digest(salt or bytes(32), b"HPKE-v1" + suite + label + secret, "sha256")


def expand(suite, key, label, info, length):
    info, out, block = length.to_bytes(2, "big") + b"HPKE-v1" + suite + label + info, b"", b""
    while len(out) < length:
        block = hmac.digest(key, block + info + bytes([len(out) // 32 + 1]), "sha256")
        out += block
    return out[:length]


def aead(shared, enc, recipient, info):
    """Derives the cipher and nonce from the shared secret and the encapsulated key, enc."""
    secret = expand(KEM, extract(KEM, b"", b"eae_prk", shared), b"shared_secret", enc + recipient, 32)
    context = b"\0" + extract(SUITE, b"", b"psk_id_hash", b"") + extract(SUITE, b"", b"info_hash", info)
    secret = extract(SUITE, secret, b"secret", b"")
    return AESGCM(expand(SUITE, secret, b"key", context, 32)), expand(SUITE, secret, b"base_nonce", context, 12)


def seal(recipient, info, plaintext, ephemeral):
    enc = raw(ephemeral.public_key())
    cipher, nonce = aead(ephemeral.exchange(recipient), enc, raw(recipient), info)
    return enc + cipher.encrypt(nonce, plaintext, b"")


def unseal(private, info, sealed):
    require(len(sealed) >= 48, "invalid")
    shared = private.exchange(x25519.X25519PublicKey.from_public_bytes(sealed[:32]))
    cipher, nonce = aead(shared, sealed[:32], raw(private.public_key()), info)
    try:
        return cipher.decrypt(nonce, sealed[32:], b"")
    except InvalidTag:
        raise VerificationError("invalid") from None


def check_seal(case):
    private = x25519.X25519PrivateKey.from_private_bytes(bytes.fromhex(case["private_key"]))
    public = private.public_key()
    assert (raw(public).hex(), key_id(public)) == (case["public_key"], case["key_id"])
    if "pin" in case:
        info = b"beckon-join:v1" + case["pin"].encode()
    elif "command_id" in case:
        node = case["node_id"].encode()
        info = b"beckon-command:v1" + len(node).to_bytes(2, "big") + node + case["command_id"].encode()
    else:
        info = signing_input(case["tag"], case["node_id"], case["seq"], "")
    assert info.hex() == case["info"]
    sealed = base64.b64decode(case["sealed"])
    assert unseal(private, info, sealed) == case["plaintext"].encode()
    ephemeral = x25519.X25519PrivateKey.from_private_bytes(bytes.fromhex(case["ephemeral_private_key"]))
    assert seal(public, info, case["plaintext"].encode(), ephemeral) == sealed


# Approval code


def check_approval(case):
    code = re.sub(r"[\s\u2010-\u2015\u2212-]", "", case["input"]).upper().translate(str.maketrans("OILU", "011V"))
    require(re.fullmatch("[0-9A-HJKMNP-TV-Z]{8}", code), "invalid")
    code = code[:4] + "-" + code[4:]
    public = ed25519.Ed25519PublicKey.from_public_bytes(bytes.fromhex(case["public_key"]))
    salt = hashlib.sha256(b"beckon-approval:v1" + spki(public)).digest()
    digest = hash_secret_raw(
        code.encode(), salt, time_cost=1, memory_cost=64 * 1024, parallelism=1, hash_len=32, type=Type.ID
    )
    assert (code, salt.hex(), digest.hex()) == (case["code"], case["salt"], case["hash"])


# Signed requests and responses


def content_digest(body):
    return "sha-256=:" + base64.b64encode(hashlib.sha256(body).digest()).decode() + ":"


def verify_message(message, covered, parameters, public):
    """Verifies a message against the expected components and returns its signature base."""
    signature_input = "(" + " ".join(name for name, _ in covered) + ")" + parameters
    require(message["headers"].get("signature-input") == "beckon=" + signature_input)
    signature = re.fullmatch("beckon=:(.*):", message["headers"].get("signature", ""))
    require(signature)
    base = "".join(f"{name}: {value}\n" for name, value in covered) + '"@signature-params": ' + signature_input
    verify(public, base64.b64decode(signature[1]), base.encode())
    require(message["headers"]["content-digest"] == content_digest(base64.b64decode(message["body"] or "")))
    return base


def check_request(case):
    public = ed25519.Ed25519PublicKey.from_public_bytes(bytes.fromhex(case["public_key"]))
    request, headers = case["request"], case["request"]["headers"]
    path, _, query = request["target"].partition("?")
    covered = [('"@method"', request["method"]), ('"@path"', path), ('"@query"', "?" + query)]
    for name in ["content-digest", "x-protocol", "x-agent-version", "x-agent-session"]:
        require(name in headers)
        covered.append((f'"{name}"', headers[name]))
    for name in ["content-type", "content-encoding", "if-none-match", "range"]:
        if name in headers:
            covered.append((f'"{name}"', headers[name]))
    match = re.search(r';created=(\d+);nonce="([\w-]{16,64})";', headers.get("signature-input", ""), re.ASCII)
    require(match)
    parameters = f';created={match[1]};nonce="{match[2]}";keyid="{key_hash(public)}";alg="ed25519";tag="beckon-agent"'
    base = verify_message(request, covered, parameters, public)
    require(case["now"] - int(match[1]) <= 30, "stale_signature")
    require(int(match[1]) - case["now"] <= 30, "clock_skew")
    assert base == case["base"]


def check_response(case):
    try:
        verify_response(case)
    except VerificationError:
        raise VerificationError("intermediary") from None


def verify_response(case):
    public = ed25519.Ed25519PublicKey.from_public_bytes(bytes.fromhex(case["public_key"]))
    request, response = case["request"], case["response"]
    binding = "signature" if "signature" in request["headers"] else "content-digest"
    covered = [
        ('"@status"', response["status"]),
        ('"content-digest"', response["headers"].get("content-digest")),
        ('"@method";req', request["method"]),
        ('"@path";req', request["target"].partition("?")[0]),
        (f'"{binding}";req', request["headers"][binding]),
    ]
    match = re.search(r";created=(\d+);", response["headers"].get("signature-input", ""), re.ASCII)
    require(match)
    parameters = f';created={match[1]};keyid="{key_id(public)}";alg="ed25519";tag="beckon-server"'
    assert verify_message(response, covered, parameters, public) == case["base"]


def main(directory):
    checks = {
        "envelope": check_envelope,
        "trust": check_trust,
        "seal": check_seal,
        "approval": check_approval,
        "request": check_request,
        "response": check_response,
    }
    failed = 0
    for name, check in checks.items():
        cases = json.loads((directory / f"{name}.json").read_text())
        for case in cases:
            error = None
            try:
                check(case)
            except VerificationError as exc:
                error = str(exc)
            except AssertionError:
                error = "output mismatch"
            if error != case.get("error"):
                failed += 1
                print(f"{name}: {case.get('name', case.get('input'))}: got {error}, want {case.get('error')}")
        print(f"{name}: {len(cases)} vectors")
    return failed


if __name__ == "__main__":
    vector_dir = pathlib.Path(sys.argv[1]) if len(sys.argv) > 1 else pathlib.Path(__file__).parent
    sys.exit(1 if main(vector_dir) else 0)
