"""The firewalls, routes, NAT gateways and load balancers that Terraform has applied, as nftables rules and routes.

The first bridge of a site is the internet. A private network has a bridge of its own, where the test is a client too.
Machines with a public address are only on the internet, so nothing reaches an internal load balancer in front of them.
"""

import concurrent.futures
import socket

from testing.harness import ports
from testing.harness.faults import enter_network
from testing.suites.machines.machine import METADATA, in_network_of, ip, is_private, run

TCP_PORTS = 22, ports.OTLP_GRPC, ports.OTLP_HTTP, ports.ADMIN, 8428, 8888, 8889, ports.API, ports.HEALTH
LINK_PORT = 7443
# A first packet of an unknown version of QUIC, to which a server answers with the versions that it knows.
QUIC_PROBE = (b"\xc0\x1a\x2a\x3a\x4a" + 2 * (b"\x08" + bytes(8))).ljust(1200, b"\0")


class Network:
    """No firewall applies to the addresses in `exempt`. `balancers` has the address of each balancer, by its host."""

    def __init__(self, site, clouds, exempt):
        self.site, self.all, self.exempt = site, clouds.all, [METADATA, *exempt]
        self.balancers, self.groups, self.gateways = {}, {}, set()

    def update(self, machines):
        """Gives the machines, which are described by their names, the rules of the present states."""
        self.machines = machines
        for balancer in self.all("aws_lb"):
            self._add_aws_balancer(balancer)
        for name, described in machines.items():
            namespace = self.site.machines[name].id
            if described.cloud == "aws":
                [instance] = self.all("aws_instance", id=described.instance_id)
                interface = instance["primary_network_interface"][0]["network_interface_id"]
                [interface] = self.all("aws_network_interface", id=interface)
                rules = self._aws_rules(interface["security_groups"], interface["subnet_id"], described.address)
                nat = self._aws_nat(interface["subnet_id"])
            else:
                [instance] = self.all("google_compute_instance", instance_id=described.instance_id)
                [subnet] = self._google("google_compute_subnetwork", instance["network_interface"][0]["subnetwork"])
                firewall = self._google_rules(described.identity, subnet["network"])
                rules, nat = (self._google_balancers(name, instance) + firewall, ["accept"]), self._google_nat(subnet)
            self._load(namespace, *rules)
            if nat and is_private(described.address):
                ip(f"-n {namespace} route replace default via {self._gateway(nat, described.address)}")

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

    def _gateway(self, public, client):
        """Returns the private address of the NAT gateway that has this public one."""
        namespace, private = f"nat{client.split('.')[1]}", in_network_of(client, "255.253")
        if namespace not in self.gateways:
            self.gateways.add(namespace)
            self.site.connect(namespace, public)
            self.site.connect(namespace, private, "eth1")
            self._forward(namespace)
            nat = 'chain source { type nat hook postrouting priority 100; oifname "eth0" masquerade random; }'
            self._load(namespace, ['iifname "eth1" accept'], ["accept"], nat)
        return private

    def _forward(self, namespace):
        settings = "net.ipv4.ip_forward=1", *(f"net.ipv4.conf.{at}.send_redirects=0" for at in ("all", "eth0"))
        run(["ip", "netns", "exec", namespace, "sysctl", *settings])

    def _default_routes(self, subnet):
        [subnet] = self.all("aws_subnet", id=subnet)
        [vpc] = self.all("aws_vpc", id=subnet["vpc_id"])
        tables = [one["route_table_id"] for one in self.all("aws_route_table_association", subnet_id=subnet["id"])]
        table = (*tables, vpc["main_route_table_id"])[0]
        return self.all("aws_route", route_table_id=table, destination_cidr_block="0.0.0.0/0")

    def _aws_nat(self, subnet):
        for route in self._default_routes(subnet):
            for gateway in self.all("aws_nat_gateway", id=route["nat_gateway_id"]):
                return self.all("aws_eip", id=gateway["allocation_id"])[0]["public_ip"]

    def _aws_rules(self, groups, subnet, address):
        """What security groups allow in each direction. A public address needs a route to an internet gateway."""
        if not is_private(address) and not any(route["gateway_id"] for route in self._default_routes(subnet)):
            return [], []
        members = {group: [address] for group, address in self.groups.items()}
        for interface in self.all("aws_network_interface"):
            for group in interface["security_groups"]:
                members.setdefault(group, []).append(self._address(interface["private_ip"]))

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

    def _address(self, private):
        """The address that the machine with this private one has on its bridge."""
        [interface] = self.all("aws_network_interface", private_ip=private)
        return next((one["public_ip"] for one in self.all("aws_eip", network_interface=interface["id"])), private)

    def _add_aws_balancer(self, balancer):
        """It forwards each port to its first target, from its own address."""
        host, subnet = balancer["dns_name"], balancer["subnets"][0]
        if balancer["internal"] and not self._aws_nat(subnet):
            return
        if host not in self.balancers:
            network = self.all("aws_subnet", id=subnet)[0]["cidr_block"] if balancer["internal"] else "198.19.0.0"
            self.balancers[host] = in_network_of(network, f"254.{len(self.balancers) + 1}")
            self.site.connect(f"lb{len(self.balancers)}", self.balancers[host])
        address = self.balancers[host]
        namespace = f"lb{address.rpartition('.')[2]}"
        self.groups |= dict.fromkeys(balancer["security_groups"], address)
        self._forward(namespace)
        forwards = ""
        for listener in self.all("aws_lb_listener", load_balancer_arn=balancer["arn"]):
            [group] = self.all("aws_lb_target_group", arn=listener["default_action"][0]["target_group_arn"])
            target = self.all("aws_lb_target_group_attachment", target_group_arn=group["arn"])[0]["target_id"]
            forwards += f"tcp dport {listener['port']} dnat to {self._address(target)}:{group['port']}\n"
        nat = f"chain targets {{ type nat hook prerouting priority -100\n{forwards}}}\n"
        nat += "chain source { type nat hook postrouting priority 100; masquerade; }"
        self._load(namespace, *self._aws_rules(balancer["security_groups"], subnet, address), nat)

    def _google(self, kind, link):
        return [one for one in self.all(kind) if one["id"] == _google_id(link)]

    def _google_nat(self, subnet):
        for router in self.all("google_compute_router", region=subnet["region"]):
            if _google_id(router["network"]) == _google_id(subnet["network"]):
                for nat in self.all("google_compute_router_nat", router=router["name"]):
                    return self._google("google_compute_address", nat["nat_ips"][0])[0]["address"]

    def _google_rules(self, account, network):
        rules = []
        for firewall in sorted(self.all("google_compute_firewall"), key=lambda one: (one["priority"], not one["deny"])):
            is_in_network = firewall["project"] in network and _google_id(firewall["network"]) == _google_id(network)
            if is_in_network and account in firewall["target_service_accounts"]:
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
        """Gives each balancer's address to its first machine. Returns rules that close its other ports."""
        rules, members = [], self.all("google_compute_instance_group_membership")
        for forward in self.all("google_compute_forwarding_rule"):
            [service] = self._google("google_compute_region_backend_service", forward["backend_service"])
            groups = [backend["group"].split("/")[-1] for backend in service["backend"]]
            first = min(one["instance"].split("/")[-1] for one in members if one["instance_group"] in groups)
            if first == instance["name"] and is_private(forward["ip_address"]) == is_private(
                self.machines[name].address
            ):
                address = self.balancers[forward["ip_address"]] = forward["ip_address"]
                ip(f"-n {self.site.machines[name].id} addr replace {address}/32 dev eth0")
                rules += [f"ip daddr {address} th dport != {{ {', '.join(forward['ports'])} }} drop"]
        return rules


def _google_id(link):
    return link[link.index("projects/") :]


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
