"""The fields of a new guest's login and addresses: what is refused, and what cloud-init gets."""

from __future__ import annotations

import base64
import email

import pytest
import yaml

from kvmha.errors import UserError
from kvmha.features.guests import first_boot, new_guest, new_login
from kvmha.features.guests.seed import Seed
from kvmha.host import Host
from kvmha.tools.guest_images.guest_cloud_init import CloudInit

BLOB = base64.b64encode(b"\0\0\0\x0bssh-ed25519\0\0\0\x20" + bytes(32)).decode()

KEY = f"ssh-ed25519 {BLOB} me: #home"

MACHINE = "<domain><devices><interface><mac address='52:54:00:12:34:56'/></interface></devices></domain>"


def make_seed(*fields, network="br0"):
    new = new_guest.parse("web4", ["memory=1G", "vcpu=1", "disk=1G", f"network={network}", "image=a", *fields])
    return Seed(Host(), new.name, new.seed, lambda _line: None)


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        (["password=secret7"], "password: not accepted, as every user can read the arguments"),
        (["password-file=secret7"], "password-file: cannot read: No such file"),
        (["user=Admin"], 'user: not valid: "Admin"'),
        ([f"ssh-key={KEY[:40]}"], "ssh-key: a line is not a complete public key"),
        (["ssh-key=-----BEGIN OPENSSH PRIVATE KEY-----\nsecret7"], "ssh-key: is a private key"),
        (["ssh-key=/none.pub"], "ssh-key: cannot read: No such file"),
        (["address=192.0.2.7"], 'address: not valid: "192.0.2.7" (expected dhcp, or addresses with their prefix'),
        (["address=192.0.2.0/24"], "address: not valid"),
        (["gateway=192.0.2.1"], "gateway: only with a fixed address"),
        (["address=192.0.2.7/24", "gateway=192.0.3.1"], "(expected another address in 192.0.2.0/24)"),
        (["address=192.0.2.7/24", "gateway=192.0.2.7"], "gateway: not valid"),
        (["address=192.0.2.7/24", "dns=ns1"], 'dns: not valid: "ns1"'),
        (["address=dhcp", "network-config=a"], "address: cannot be used with network-config"),
        (["drivers=a.iso"], "drivers: only for an installer"),
        (["vlan=4095"], 'vlan: not valid: "4095"'),
    ],
)
def test_what_is_refused_names_no_secret(fields, message):
    with pytest.raises(UserError) as error:
        make_seed(*fields)
    assert (message in str(error.value), "secret7" in str(error.value)) == (True, False)


def test_a_vlan_may_stand_in_network():
    new = new_guest.parse("web4", ["memory=1G", "vcpu=1", "disk=1G", "network=br0,vlan=20", "image=a"])
    assert (new.network, new.vlan) == ("br0", 20)


def test_addresses_of_both_families_go_to_the_interface():
    seed = make_seed("address=192.0.2.7/24,2001:db8::7/64", "gateway=fe80::1,192.0.2.1", "dns=192.0.2.53")
    (interface,) = yaml.safe_load(seed.list_files(MACHINE)["network-config"])["config"]
    assert interface["mac_address"] == "52:54:00:12:34:56"
    assert interface["subnets"] == [
        {"type": "static", "address": "192.0.2.7/24", "gateway": "192.0.2.1", "dns_nameservers": ["192.0.2.53"]},
        {"type": "static6", "address": "2001:db8::7/64", "gateway": "fe80::1"},
    ]


def test_another_key_is_another_order_and_a_password_is_no_part_of_one(tmp_path):
    (tmp_path / "keys").write_text(f"# mine\r\n{KEY}\r\n\r\n")
    orders = []
    for password, key in (("secret7", KEY), ("secret8", tmp_path / "keys"), ("secret7", f"{KEY}2")):
        (tmp_path / "password").write_text(f"{password}\n")
        orders.append(make_seed(f"ssh-key={key}", f"password-file={tmp_path}/password").describe())
    assert orders[0] == orders[1] != orders[2]


def test_a_setting_of_user_data_is_not_dropped_for_a_field(tmp_path):
    (tmp_path / "user.yaml").write_text(f"#cloud-config\nssh_authorized_keys: ['{KEY}']\n")
    assert make_seed(f"user-data={tmp_path}/user.yaml", "user=admin").list_files(MACHINE)["user-data"]
    with pytest.raises(UserError, match="sets ssh_authorized_keys, and so does user="):
        make_seed(f"user-data={tmp_path}/user.yaml", f"ssh-key={KEY}")


def read_settings(seed):
    parts = email.message_from_string(seed.list_files(MACHINE)["user-data"]).get_payload()
    return yaml.safe_load(parts[0].get_payload(decode=True))


PUTTY = (
    '---- BEGIN SSH2 PUBLIC KEY ----\r\nComment: "me: \\\r\n#home"\r\n'
    f"{BLOB[:64]}\r\n{BLOB[64:]}\r\n---- END SSH2 PUBLIC KEY ----\r\n"
)


@pytest.mark.parametrize("text", [PUTTY, KEY.replace(" ", "\N{NO-BREAK SPACE}"), f"  - {KEY}\n"])
def test_a_key_is_taken_as_people_have_it(tmp_path, monkeypatch, text):
    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / "key.pub").write_bytes(text.encode())
    for value in ("~/key.pub", text):
        assert read_settings(make_seed(f"ssh-key={value}"))["ssh_authorized_keys"] == [KEY]


@pytest.mark.parametrize(
    ("text", "message"),
    [(PUTTY.replace(BLOB[64:], ""), "not a complete public key"), ("PuTTY-User-Key-File-3: a", "is a private key")],
)
def test_other_files_of_putty_are_refused(text, message):
    with pytest.raises(UserError, match=message):
        make_seed(f"ssh-key={text}")


def test_a_hash_in_the_password_file_is_the_hash(tmp_path):
    hashed = f"$6$salt${'a' * 86}"
    (tmp_path / "password").write_text(f"{hashed}\n")
    assert read_settings(make_seed(f"password-file={tmp_path}/password"))["password"] == hashed


@pytest.mark.parametrize(
    "text",
    [
        '#cloud-config\n"ssh_authorized_keys": []\n',
        '#cloud-config\n{"ssh_authorized_keys": []}\n',
        "#cloud-config\n  ssh_authorized_keys: []\n",
        "## template: jinja\n#cloud-config\n{% if true %}\nssh_authorized_keys: []\n{% endif %}\n",
        first_boot.combine_user_data("#cloud-config\nssh_authorized_keys: []\n"),
    ],
)
def test_a_setting_is_found_however_it_is_written(tmp_path, text):
    (tmp_path / "user.yaml").write_text(text)
    with pytest.raises(UserError, match="sets ssh_authorized_keys"):
        make_seed(f"user-data={tmp_path}/user.yaml", f"ssh-key={KEY}")


def read_first_part(user_data):
    """Return the settings of the first part."""
    part = next(each for each in email.message_from_string(user_data).walk() if not each.is_multipart())
    return yaml.safe_load(part.get_payload(decode=True))


def test_a_clone_gets_its_key_for_the_user_that_it_has_and_no_password_is_locked():
    assert read_first_part(make_seed(f"ssh-key={KEY}").list_files(MACHINE, "admin")["user-data"]) == {
        "user": {"name": "admin", "primary_group": "admin", "lock_passwd": False},
        "ssh_authorized_keys": [KEY],
    }
    assert read_first_part(make_seed("address=dhcp").list_files(MACHINE, "admin")["user-data"]) == {"users": []}


def set_login(found, *fields):
    """Return cloud-init as guest set leaves it."""
    has_address = any(field.startswith("address=") for field in fields)
    return found.replace(
        waiting=new_login.make_files("web4", MACHINE, make_seed(*fields), found, has_address=has_address)
    )


USED = CloudInit(is_installed=True, source="DataSourceNoCloud", is_off=True, user="admin")


def test_a_new_key_leaves_the_rest_of_a_system_alone():
    found = set_login(USED, f"ssh-key={KEY}")
    settings = found.waiting_settings
    assert (settings["user"]["name"], settings["ssh_authorized_keys"]) == ("admin", [KEY])
    assert (settings["ssh_deletekeys"], settings["preserve_hostname"]) == (False, True)
    assert settings["cloud_config_modules"] == ["runcmd"]
    assert yaml.safe_load(found.waiting["network-config"]) == {"config": "disabled"}


@pytest.mark.parametrize("step", [1, -1])
def test_two_commands_before_one_start_both_count(step):
    found = USED
    for field in (f"ssh-key={KEY}", "address=192.0.2.8/24")[::step]:
        found = set_login(found, field)
    assert found.waiting_settings["ssh_authorized_keys"] == [KEY]
    assert "ssh" in found.waiting_settings["cloud_init_modules"]
    assert "192.0.2.8/24" in found.waiting["network-config"]
    assert "network-config" not in set_login(set_login(found, "address=dhcp"), "user=admin").waiting


def test_a_system_that_has_never_run_gets_a_whole_first_boot():
    found = set_login(CloudInit(is_installed=True), "user=admin")
    assert (sorted(found.waiting), sorted(found.waiting_settings)) == (["meta-data", "user-data"], ["runcmd", "user"])


def test_a_key_for_root_is_not_locked_out_and_root_gets_no_key_of_another_user():
    seed = make_seed(f"ssh-key={KEY}")
    assert read_first_part(seed.list_files(MACHINE, "root")["user-data"])["disable_root"] is False
    found = set_login(USED.replace(user="root"), f"ssh-key={KEY}")
    assert set_login(found, "address=dhcp").waiting_settings["disable_root"] is False
    assert "disable_root" not in set_login(found, "user=admin", f"ssh-key={KEY}").waiting_settings


@pytest.mark.parametrize(("found", "name"), [(USED, None), (CloudInit(is_installed=True), "web4")])
def test_only_a_system_that_has_never_run_is_given_its_name(found, name):
    assert yaml.safe_load(set_login(found, "address=dhcp").waiting["meta-data"]).get("local-hostname") == name
