"""Appends standard input to a new revision in the current folder, and upgrades. The arguments are the URL and the revision's number."""

import sys

from alembic import command
from alembic.config import Config

url, number = sys.argv[1:]
scheme, rest = url.split("://")
driver = {"postgres": "postgresql+psycopg://", "mysql": "mysql+pymysql://", "sqlite": "sqlite:///"}[scheme]
if number == "1":
    command.init(Config("alembic.ini"), "migrations")
config = Config("alembic.ini")
config.set_main_option("sqlalchemy.url", driver + rest)
with open(command.revision(config, "outbox").path, "a") as revision:
    revision.write(sys.stdin.read())
command.upgrade(config, "head")
try:
    command.downgrade(config, "-1")
except NotImplementedError:
    pass
else:
    sys.exit("the downgrade succeeded, although it left the tables as they were")
