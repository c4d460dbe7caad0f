"""The firewalls and load balancers that Terraform has applied, as nftables rules on the bridge of a site.

The bridge is the internet, and has only public addresses. So nothing reaches an internal load balancer.
"""

import concurrent.futures
import socket

from testing.harness import ports
from testing.harness.faults import enter_network
from testing.suites.machines.machine import METADATA, ip, run

TCP_PORTS = 22, ports.OTLP_GRPC, ports.OTLP_HTTP, ports.ADMIN, 8428, 8888, 8889, ports.API, ports.HEALTH
LINK_PORT = 7443
# A first packet of an unknown version of QUIC, to which a server answers with the versions that it knows.
QUIC_PROBE = (b"\xc0\x1a\x2a\x3a\x4a" + 2 * (b"\x08" + bytes(8))).ljust(1200, b"\0")


class Network:
    """No firewall applies to the addresses in `exempt`. `balancers` has the address of each public one, by its host."""

    def __init__(self, site, example, exempt):
        self.site, self.example, self.exempt = site, example, [METADATA, *exempt]
        self.balancers, self.groups = {}, {}

    def update(self, machines):
        """Gives the machines, which are described by their names, the rules of the present state."""
        self.resources, self.machines = self.example.resources(), machines
        for balancer in self.all("aws_lb", internal=False):
            self._add_aws_balancer(balancer)
        for name, described in machines.items():
            instance = self.resources[described.instance_resource]
            if described.cloud == "aws":
                interface = instance["primary_network_interface"][0]["network_interface_id"]
                [interface] = self.all("aws_network_interface", id=interface)
                rules = self._aws_rules(interface["security_groups"], interface["subnet_id"])
            else:
                rules = self._google_balancers(name, instance) + self._google_rules(described.identity), ["accept"]
            self._load(self.site.machines[name].id, *rules)

    def all(self, kind, **wanted):
        of_kind = [one for address, one in self.resources.items() if f".{kind}." in address]
        return [one for one in of_kind if wanted.items() <= one.items()]

    def open_ports(self, namespace="/proc/thread-self/ns/net"):
        """The hosts and ports that answer a client in this network namespace. Machines go by their names."""
        hosts = {name: one.address for name, one in self.machines.items()} | self.balancers
        probes = [(host, port) for host in hosts for port in (*TCP_PORTS, LINK_PORT)]
        with (
            open(namespace) as file,
            concurrent.futures.ThreadPoolExecutor(len(probes), "probe", enter_network, [file]) as pool,
        ):
            answers = pool.map(lambda probe: _answers(hosts[probe[0]], probe[1]), probes)
            return {probe for probe, has_answered in zip(probes, answers) if has_answered}

    def _load(self, namespace, ingress, egress, nat=""):
        def chain(hook, side, rules):
            always = ['meta iifname "lo" accept', 'meta oifname "lo" accept', "ct state established,related accept"]
            always += [f"ip {side} {address} accept" for address in self.exempt]
            return "\n".join(
                [f"chain {hook} {{ type filter hook {hook} priority -150; policy drop", *always, *rules, "}"]
            )

        chains = chain("prerouting", "saddr", ingress), chain("postrouting", "daddr", egress), nat
        rules = "flush ruleset\ntable ip cloud {{\n{}\n{}\n{}\n}}\n".format(*chains)
        run(["ip", "netns", "exec", namespace, "nft", "-f", "-"], input=rules)

    def _aws_rules(self, groups, subnet):
        """What security groups allow in each direction. Nothing passes if the subnet has no route to the internet."""
        [subnet] = self.all("aws_subnet", id=subnet)
        [vpc] = self.all("aws_vpc", id=subnet["vpc_id"])
        if not self.all("aws_route", route_table_id=vpc["main_route_table_id"], destination_cidr_block="0.0.0.0/0"):
            return [], []
        members = {group: [address] for group, address in self.groups.items()}
        for interface in self.all("aws_network_interface"):
            for group in interface["security_groups"]:
                members.setdefault(group, []).append(self._public_address(interface["private_ip"]))

        def rules(direction, side):
            for rule in self.all(f"aws_vpc_security_group_{direction}_rule"):
                if rule["security_group_id"] in groups:
                    ranges = [f"{rule['from_port']}-{rule['to_port']}"]
                    peers = (
                        [rule["cidr_ipv4"]]
                        if rule["cidr_ipv4"]
                        else members.get(rule["referenced_security_group_id"], [])
                    )
                    yield from (f"ip {side} {peer} {_traffic(rule['ip_protocol'], ranges)} accept" for peer in peers)

        return list(rules("ingress", "saddr")), list(rules("egress", "daddr"))

    def _public_address(self, private):
        [interface] = self.all("aws_network_interface", private_ip=private)
        return self.all("aws_eip", network_interface=interface["id"])[0]["public_ip"]

    def _add_aws_balancer(self, balancer):
        """It forwards each port to its first target, from its own address."""
        host, namespace = balancer["dns_name"], f"lb-{balancer['arn'][-8:]}"
        if host not in self.balancers:
            self.balancers[host] = f"198.19.254.{len(self.balancers) + 1}"
            self.groups |= dict.fromkeys(balancer["security_groups"], self.balancers[host])
            self.site.connect(namespace, self.balancers[host])
            settings = "net.ipv4.ip_forward=1", *(f"net.ipv4.conf.{at}.send_redirects=0" for at in ("all", "eth0"))
            run(["ip", "netns", "exec", namespace, "sysctl", *settings])
        forwards = ""
        for listener in self.all("aws_lb_listener", load_balancer_arn=balancer["arn"]):
            [group] = self.all("aws_lb_target_group", arn=listener["default_action"][0]["target_group_arn"])
            target = self.all("aws_lb_target_group_attachment", target_group_arn=group["arn"])[0]["target_id"]
            forwards += f"tcp dport {listener['port']} dnat to {self._public_address(target)}:{group['port']}\n"
        nat = f"chain targets {{ type nat hook prerouting priority -100\n{forwards}}}\n"
        nat += "chain source { type nat hook postrouting priority 100; masquerade; }"
        self._load(namespace, *self._aws_rules(balancer["security_groups"], balancer["subnets"][0]), nat)

    def _google_rules(self, account):
        rules = []
        for firewall in sorted(self.all("google_compute_firewall"), key=lambda one: (one["priority"], not one["deny"])):
            if account in firewall["target_service_accounts"]:
                sources, destinations = firewall["source_ranges"], firewall["destination_ranges"] or ["0.0.0.0/0"]
                rules += [
                    f"ip saddr {source} ip daddr {destination} {_traffic(one['protocol'], one['ports'])} {verdict}"
                    for kind, verdict in (("allow", "accept"), ("deny", "drop"))
                    for one in firewall[kind]
                    for source in sources
                    for destination in destinations
                ]
        return rules

    def _google_balancers(self, name, instance):
        """Gives each balancer's address to the machine of its first zone. Returns rules that close its other ports."""
        rules = []
        [member] = [
            one
            for one in self.all("google_compute_instance_group_membership")
            if one["instance"].endswith(f"/{instance['name']}")
        ]
        for forward in self.all("google_compute_forwarding_rule", load_balancing_scheme="EXTERNAL"):
            [service] = self.all(
                "google_compute_region_backend_service", name=forward["backend_service"].split("/")[-1]
            )
            if min(backend["group"].split("/")[-1] for backend in service["backend"]) == member["instance_group"]:
                address = self.balancers[forward["ip_address"]] = forward["ip_address"]
                ip(f"-n {self.site.machines[name].id} addr replace {address}/32 dev eth0")
                rules += [f"ip daddr {address} th dport != {{ {', '.join(forward['ports'])} }} drop"]
        return rules


def _traffic(protocol, ranges):
    return "" if protocol in ("-1", "all") else f"{protocol} dport {{ {', '.join(ranges)} }}"


def _answers(address, port):
    with socket.socket(type=socket.SOCK_DGRAM if port == LINK_PORT else socket.SOCK_STREAM) as client:
        client.settimeout(3)
        try:
            client.connect((address, port))
            if port == LINK_PORT:
                client.send(QUIC_PROBE)
                client.recv(1500)
        except OSError:
            return False
    return True
