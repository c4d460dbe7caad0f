"""The public names and the .proto files stay compatible with each release, and the comparisons notice a change."""

import shutil

import pytest

from testing.compatibility import names, protobuf, releases
from testing.compatibility.questions import matches
from testing.harness import ROOT, write_file

each_release = pytest.mark.parametrize("release", releases(), ids=lambda release: release.name)

PROTO = """syntax = "proto3";
package shop.v1;
message Order { uint64 id = 1; string note = 2; oneof payment { string card = 3; string cash = 4; } }
message Receipt {}
message Unused {}
enum State { OPEN = 0; PAID = 1; }
service Shop { rpc Pay(Order) returns (Receipt); }
"""


def test_there_are_fixtures_of_a_release():
    assert releases(), "record them with `make fixtures`"


@each_release
def test_no_public_name_has_disappeared(release):
    assert set((release / "names.txt").read_text().splitlines()) - names.public_names() == set()


@each_release
def test_proto_files_are_compatible(release):
    assert [finding["message"] for finding in protobuf.incompatible_changes(release / "protobuf.binpb")] == []


@pytest.fixture(scope="module")
def descriptors(directory):
    write_file(directory, "any/folder/shop.proto", PROTO)
    protobuf.write_descriptors(directory / "shop.binpb", directory)
    return directory / "shop.binpb"


@pytest.mark.parametrize(
    ("old", "new", "rule"),
    [
        ("string note = 2;", "reserved 2;", "FIELD_NO_DELETE"),
        ("note = 2", "note = 5", "FIELD_NO_DELETE"),
        ("uint64", "uint32", "FIELD_SAME_TYPE"),
        ("note", "remark", "FIELD_SAME_NAME"),
        ("string note", "repeated string note", "FIELD_SAME_CARDINALITY"),
        ("string cash = 4; }", "} string cash = 4;", "FIELD_SAME_ONEOF"),
        ("message Unused {}", "", "PACKAGE_MESSAGE_NO_DELETE"),
        ("PAID = 1", "PAID = 2", "ENUM_VALUE_NO_DELETE"),
        ("PAID", "SETTLED", "ENUM_VALUE_SAME_NAME"),
        ("rpc Pay", "rpc Settle", "RPC_NO_DELETE"),
        ("(Order)", "(Unused)", "RPC_SAME_REQUEST_TYPE"),
        ("(Receipt)", "(stream Receipt)", "RPC_SAME_SERVER_STREAMING"),
        ("shop.v1", "shop.v2", "PACKAGE_NO_DELETE"),
    ],
)
def test_incompatible_change_of_a_proto_file_is_found(descriptors, tmp_path, old, new, rule):
    write_file(tmp_path, "shop.proto", PROTO.replace(old, new))
    assert rule in [finding["type"] for finding in protobuf.incompatible_changes(descriptors, tmp_path)]


def test_additions_to_a_proto_file_are_accepted(descriptors, tmp_path):
    text = PROTO.replace("= 2;", "= 2; bool gift = 5;").replace("= 4;", "= 4; string voucher = 6;")
    text = text.replace("= 0;", "= 0; SENT = 2;").replace("rpc", "rpc Cancel(Order) returns (Refund); rpc")
    write_file(tmp_path, "shop.proto", text + "message Refund {}")
    assert protobuf.incompatible_changes(descriptors, tmp_path) == []


@pytest.mark.parametrize(
    ("word", "name"),
    [
        ("grace", "setting edge.grace"),
        ("upgrade finish", "command tributary ctl upgrade finish"),
        ("--drain", "flag tributary edge --drain"),
        ("TRIBUTARY_ADDRESS", "variable TRIBUTARY_ADDRESS"),
        ("/federate", "route 9090 /federate GET"),
        ("tributary_core_up", "metric tributary_core_up gauge"),
        ("TributaryDiskFillingUp", "alert TributaryDiskFillingUp"),
    ],
)
def test_changed_public_name_is_found(tmp_path, word, name):
    for folder in "docs/reference", "deploy/alerts":
        for file in shutil.copytree(ROOT / folder, tmp_path / folder).iterdir():
            file.write_text(file.read_text().replace(word, f"{word}2"))
    assert names.public_names() - names.public_names(tmp_path) == {name}


def test_answer_may_get_new_fields_but_no_other_series_or_values():
    series = {"metric": {"job": "shop"}, "value": [60, "1.5"]}
    assert matches([series], [series | {"unit": "s"}])
    assert matches([series], [series, series], may_grow=True)
    assert not matches([series], [series, series])
    assert not matches([series], [], may_grow=True)
    assert not matches(series, {"metric": series["metric"]})
    assert not matches(series, series | {"value": [60, "1.5001"]})
    assert not matches(series, series | {"metric": {"job": "shop", "zone": "a"}})
