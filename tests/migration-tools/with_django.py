"""Appends standard input to an empty migration in the current folder, and migrates. The arguments are the URL and its number."""

import importlib
import sys
from pathlib import Path
from urllib.parse import urlsplit

import django
import pymysql
from django.conf import settings
from django.core.management import call_command

url, number = urlsplit(sys.argv[1]), int(sys.argv[2])
engine = {"postgres": "postgresql", "mysql": "mysql", "sqlite": "sqlite3"}[url.scheme]
database = {
    "ENGINE": f"django.db.backends.{engine}",
    "NAME": url.path if url.scheme == "sqlite" else url.path[1:],
    "USER": url.username,
    "HOST": url.hostname,
    "PORT": url.port,
}
pymysql.install_as_MySQLdb()
Path("shop/migrations").mkdir(parents=True, exist_ok=True)
Path("shop/migrations/__init__.py").touch()
sys.path.insert(0, str(Path.cwd()))
settings.configure(DATABASES={"default": database}, INSTALLED_APPS=["shop"])
django.setup()

call_command("makemigrations", "shop", empty=True, name="outbox")
with open(f"shop/migrations/{number:04}_outbox.py", "a") as migration:
    migration.write(sys.stdin.read())
importlib.invalidate_caches()
call_command("migrate")
