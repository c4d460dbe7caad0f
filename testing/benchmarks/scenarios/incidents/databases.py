"""PostgreSQL and Redis, from the unpacked packages of Debian 12."""

import os
import sysconfig

from testing.harness import processes, tools
from testing.harness.waiting import eventually

# Each database has one table of the same name. These are its columns, the values of row `n`, and the indexed column.
TABLES = {
    "products": ("category int, name text", "n / 40, md5(n::text)", "category"),
    "stock": ("product int, quantity int", "n, 1000", "product"),
    "orders": ("customer int, total int", "n / 40, n % 90", "customer"),
}
ROWS = 750_000
LIBRARIES = "libpq5", "libicu72", "libxml2", "libldap-2.5-0", "libsasl2-2", "libjemalloc2", "liblzf1", "libatomic1"
# PostgreSQL refuses to run as root. In a user namespace it has another user ID, and can still read the cache folder.
UNPRIVILEGED = "unshare", "--user", "--map-user=1", "--map-group=1"


class Postgres:
    """A server with the databases of `TABLES`, whose names end with a suffix."""

    def __init__(self, directory, address, suffix):
        self.directory, self.address, self.suffix = directory, address, suffix

    def start(self, running):
        programs, data = unpacked("postgresql-15") / "lib/postgresql/15/bin", self.directory / "postgres"
        create = [programs / "initdb", "--no-sync", "--no-locale", "--auth=trust", "--username=postgres", data]
        processes.run([*UNPRIVILEGED, *create], env=environment())
        host, port = self.address
        settings = "--fsync=off", "--jit=off", "--max_parallel_workers_per_gather=0", "--shared_buffers=32MB"
        command = [*UNPRIVILEGED, programs / "postgres", "-D", data, "-h", host, "-p", str(port), "-k", "", *settings]
        running.enter_context(processes.background(command, self.directory / "postgres.log", env=environment()))
        eventually(lambda: self._psql("postgres", "CREATE USER shop"))
        for table in TABLES:
            self._create(table)

    def execute(self, database, *statements):
        self._psql(f"{database}-{self.suffix}", *statements)

    def create_index(self, table):
        self.execute(table, f"CREATE INDEX CONCURRENTLY lookup ON {table} ({TABLES[table][2]})")

    def _create(self, table):
        columns, values, _ = TABLES[table]
        self._psql("postgres", f'CREATE DATABASE "{table}-{self.suffix}"')
        self.execute(
            table,
            f"CREATE UNLOGGED TABLE {table} ({columns}, id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY)",
            f"INSERT INTO {table} SELECT {values} FROM generate_series(1, {ROWS}) n",
            f"GRANT ALL ON {table} TO shop",
            f"VACUUM ANALYZE {table}",
        )
        self.create_index(table)

    def _psql(self, database, *statements):
        host, port = self.address
        psql = unpacked("postgresql-client-15") / "lib/postgresql/15/bin/psql"
        command = [psql, "-X", "-v", "ON_ERROR_STOP=1", f"postgresql://postgres@{host}:{port}/{database}"]
        return processes.run(command, input=";\n".join(statements), env=environment())


class Redis:
    def __init__(self, directory, address):
        self.directory, self.address, self.process = directory, address, None

    def start(self, running):
        # Debian's redis-server is a link to this program, which looks at the name under which it was started.
        program = tools.debian_program("redis-tools", "redis-check-rdb")
        host, port = self.address
        command = ["redis-server", "--bind", host, "--port", str(port), "--save", "", "--dir", self.directory]
        server = processes.background(command, self.directory / "redis.log", executable=program, env=environment())
        self.process = running.enter_context(server)
        eventually(lambda: self.execute("PING"))

    def execute(self, *words):
        host, port = self.address
        cli = tools.debian_program("redis-tools", "redis-cli")
        return processes.run([cli, "-e", "-h", host, "-p", str(port), *words], env=environment())


def unpacked(package):
    """The folder `usr` of a package."""
    return tools.debian_program(package, "any").parents[1]


def environment():
    folders = [unpacked(package) / "lib" / sysconfig.get_config_var("MULTIARCH") for package in LIBRARIES]
    return os.environ | {"LD_LIBRARY_PATH": ":".join(map(str, folders)), "LC_ALL": "C"}
