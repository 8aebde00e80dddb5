"""VPC endpoints, and the caller's address behind a real HAProxy."""

import json
import socket
import subprocess
from argparse import ArgumentTypeError
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection

import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest

from cli.main import main
from router.transports.proxies import Proxies, missing_bytes, source_of
from runtime.settings.listeners import load_vpc_endpoints, parse_networks
from tests.local.permissions.harness import allow, deny, document
from tests.support.enforcing import REGION, Server, running_with_root_key
from tests.support.ports import free_ports
from tests.support.triggers import refusal

OFFICE, STRANGER, PROXY = "127.0.0.5", "127.0.0.6", "127.0.0.7"
ENDPOINT = {"VpcEndpointId": "vpce-1", "VpcId": "vpc-1", "Listen": "127.0.0.1:1"}


def is_served(port, key, source="127.0.0.1", headers=(), first=b""):
    signed = {
        "X-Amz-Target": "DynamoDB_20120810.ListTables",
        "Content-Type": "application/x-amz-json-1.0",
    }
    request = AWSRequest(
        "POST", f"http://127.0.0.1:{port}/", signed | {"Content-Length": "2"}, b"{}"
    )
    SigV4Auth(key, "dynamodb", REGION).add_auth(request)
    with closing(HTTPConnection("127.0.0.1", port, 20, (source, 0))) as connection:
        connection.send(first)
        connection.putrequest("POST", "/")
        for header in (*request.headers.items(), *headers):
            connection.putheader(*header)
        connection.endheaders(b"{}")
        with connection.getresponse() as response:
            return response.status == 200


def port_of(server):
    return int(server.http.rpartition(":")[2])


def events(trail, name):
    return [
        each
        for each in map(json.loads, trail.read_text().splitlines())
        if each["eventName"] == name
    ]


def test_a_policy_admits_one_endpoint_and_its_policy_only_narrows(tmp_path):
    one, two = free_ports(2)
    file, trail = tmp_path / "endpoints.json", tmp_path / "audit.jsonl"
    policy = document(
        allow("dynamodb:*", Principal="*"), deny("dynamodb:DeleteTable", Principal="*")
    )
    endpoints = [
        ENDPOINT | {"Listen": f"127.0.0.1:{one}", "PolicyDocument": json.loads(policy)},
        ENDPOINT | {"Listen": f"127.0.0.1:{two}", "VpcEndpointId": "vpce-2"},
    ]
    file.write_text(json.dumps(endpoints), "utf-16")  # as PowerShell saves it
    with running_with_root_key(f"--vpc-endpoints={file}", f"--audit=file:{trail}") as server:

        def reach(name, *statements):
            key = server.new_user(name, *statements)
            return [
                is_served(port, key, headers=[("x-amzn-vpce-id", "vpce-1")])
                for port in (port_of(server), one, two)
            ]

        assert reach(
            "a", allow(), deny(Condition={"StringNotEquals": {"aws:SourceVpce": "vpce-1"}})
        ) == [0, 1, 0]
        assert reach("b", allow(Condition={"StringEquals": {"aws:SourceVpc": "vpc-1"}})) == [
            0,
            1,
            1,
        ]
        assert reach("c", allow(Condition={"IpAddress": {"aws:VpcSourceIp": "127.0.0.1"}})) == [
            0,
            1,
            1,
        ]
        assert reach("d", allow(Condition={"IpAddress": {"aws:SourceIp": "127.0.0.1"}})) == [
            1,
            0,
            0,
        ]
        assert reach("e") == [0, 0, 0]
        inside = Server(f"http://127.0.0.1:{one}", "")
        assert "no VPC endpoint policy allows the iam:ListUsers" in refusal(
            inside.client("iam").list_users
        )
        assert "deny in a VPC endpoint policy" in refusal(
            inside.client("dynamodb").delete_table, TableName="any"
        )
    assert [each.get("vpcEndpointId") for each in events(trail, "ListTables")][:3] == [
        None,
        "vpce-1",
        "vpce-2",
    ]


@pytest.mark.parametrize(
    ("members", "cause"),
    [
        ({"Policy": {}}, "unknown field"),
        ({"PolicyDocument": {}}, "the policy of vpce-1"),
        ({"Listen": "x"}, "x"),
        ({"PolicyDocument": {"Version": "17.10.2012"}}, "vpce-1, at Version: Syntax errors"),
        ({"PolicyDocument": {"Statements": []}}, "at Statements: Syntax errors"),
        (
            {"PolicyDocument": {"Statement": [{"Effect": "Deny"}, {"Effect": "Allow."}]}},
            r"at Statement\[1\].Effect: ",
        ),
        (
            {
                "PolicyDocument": {
                    "Statement": {"Effect": "Deny", "Condition": {"Equals": {"a": 1}}}
                }
            },
            r"at Statement\[0\].Condition.Equals: ",
        ),
        ({"PolicyDocument": '{\n"Version" 1}'}, "the policy of vpce-1: .* line 2 column 11"),
        ({"PolicyDocument": '{"Id": "a", "Id": "b"}'}, "the member 'Id' twice"),
    ],
)
def test_a_wrong_file_is_refused_by_its_cause(tmp_path, members, cause):
    (file := tmp_path / "endpoints.json").write_text(json.dumps([ENDPOINT | members]))
    with pytest.raises(ArgumentTypeError, match=cause):
        load_vpc_endpoints(str(file))


@contextmanager
def haproxy(folder, behind, mode, option):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        # HAProxy sizes its table of file descriptors by maxconn, and the listener's must lie inside it.
        connections = 50 + listener.fileno() // 2
        (file := folder / "haproxy.cfg").write_text(
            f"global\n maxconn {connections}\nlisten front\n bind fd@{listener.fileno()}\n mode {mode}\n"
            f" server router 127.0.0.1:{behind} source {PROXY} {option}\n"
        )
        with subprocess.Popen(
            ["haproxy", "-q", "-db", "-f", file], pass_fds=[listener.fileno()]
        ) as process:
            try:
                yield listener.getsockname()[1]
            finally:
                process.kill()


@pytest.mark.needs("haproxy")
@pytest.mark.parametrize(
    ("header", "mode", "option"),
    [
        ("proxy-protocol", "tcp", "send-proxy"),
        ("proxy-protocol", "tcp", "send-proxy-v2"),
        ("x-forwarded-for", "http", "\n option forwardfor"),
    ],
)
def test_a_policy_sees_the_address_behind_a_proxy_and_no_forgery(tmp_path, header, mode, option):
    trail = tmp_path / "audit.jsonl"
    flags = f"--trusted-proxies={PROXY}", f"--proxy-header={header}", f"--audit=file:{trail}"
    with (
        running_with_root_key(*flags) as server,
        haproxy(tmp_path, port_of(server), mode, option) as front,
    ):
        key = server.new_user("ann", allow(Condition={"IpAddress": {"aws:SourceIp": OFFICE}}))
        for port in (front, port_of(server)):
            assert is_served(port, key, OFFICE, [("X-Forwarded-For", STRANGER)])
            for count in (0, 1, 40):
                forged = [
                    ("X-Forwarded-For", f"{OFFICE}, {PROXY}"),
                    ("x-forwarded-for", OFFICE),
                ] * count
                assert not is_served(port, key, STRANGER, forged)
            with suppress(ConnectionError):  # HAProxy may hang up before the request is sent
                assert not is_served(
                    port, key, STRANGER, first=f"PROXY TCP4 {OFFICE} 127.0.0.1 1 2\r\n".encode()
                )
    assert [each["sourceIPAddress"] for each in events(trail, "ListTables")][:3] == [
        OFFICE,
        STRANGER,
        STRANGER,
    ]


@pytest.mark.needs("haproxy")
def test_tls_follows_the_proxy_header(tmp_path, monkeypatch):
    certs = tmp_path / "certs"
    assert main(["certs", "create", str(certs)]) == 0
    monkeypatch.setenv("AWS_CA_BUNDLE", str(certs / "ca.crt"))
    with (
        running_with_root_key(f"--trusted-proxies={PROXY}", f"--tls={certs}") as server,
        haproxy(tmp_path, port_of(server), "tcp", "send-proxy-v2") as front,
    ):
        key = server.new_user("ann", allow(Condition={"IpAddress": {"aws:SourceIp": "127.0.0.1"}}))
        assert (
            Server(f"https://127.0.0.1:{front}", "")
            .client("dynamodb", key)
            .list_tables()["TableNames"]
            == []
        )


def test_forwarded_addresses_are_read_from_the_right():
    read = Proxies(parse_networks("10.0.0.0/8")).forwarded_for
    assert read("nonsense, 192.0.2.1:80 ,10.1.1.1") == read("::ffff:192.0.2.1") == "192.0.2.1"
    assert (read("[2001:DB8::1]:80"), read("192.0.2.1, unknown"), read("")) == (
        "2001:db8::1",
        "",
        "",
    )


@pytest.mark.parametrize(
    ("header", "source"),
    [
        (b"PROXY UNKNOWN\r\n", ""),
        (b"PROXY TCP6 2001:db8::1 ::1 1 22\r\n", "2001:db8::1"),
        (b"\r\n\r\n\0\r\nQUIT\n\x20\0\0\0", ""),
        (b"\r\n\r\n\0\r\nQUIT\n\x21\x21\0\x28" + bytes(15) + b"\2" + bytes(24), "::2"),
    ],
)
def test_a_proxy_header_is_read_to_its_end_and_no_further(header, source):
    assert all(0 < missing_bytes(header[:end]) <= len(header) - end for end in range(len(header)))
    assert (missing_bytes(header), source_of(header)) == (0, source)
