#!/usr/bin/env python3
"""Runs real migration tools beside Treaty's tables, with and without the recipes of the manual.

usage: run.py BUILD_DIR [TOOL…]

Each tool adds a column while a global transaction is open. Without its recipe it must
harm Treaty's tables, or the recipe would prove nothing.
"""

import itertools
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from urllib.parse import urlsplit

sys.dont_write_bytecode = True
HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
sys.path.append(str(ROOT / "tests/live/script"))
from fixture import check, check_equal, output, select_cases  # noqa: E402
from proxy_world import ProxyWorld, with_port  # noqa: E402

OUT = ROOT / "build/migrations"
PYTHON = ROOT / "build/clients/python"
PAGE = (ROOT / "docs/operate/migrations.md").read_text()
OWN_TABLES = (
    "SELECT oid, relname FROM pg_class WHERE relkind = 'r' AND relname ~ '^(undo_log|barrier|treaty_)' ORDER BY 2"
)
PACKAGE_TABLES = "".join(
    re.findall(r"```sql\n(.*?)```", (ROOT / "docs/reference/barrier.md").read_text().split("### PostgreSQL")[1], re.S)[
        :2
    ]
) + ("CREATE TABLE treaty_calls (id varchar(64) PRIMARY KEY, xid varchar(128) NOT NULL)")


def node(*words, folder):
    output(
        OUT / "node_modules/.bin" / words[0],
        *words[1:],
        cwd=folder,
        stdin=subprocess.DEVNULL,
        env=os.environ
        | {
            "CHECKPOINT_DISABLE": "1",
            "PRISMA_SCHEMA_ENGINE_BINARY": "/bin/false",
            "PRISMA_QUERY_ENGINE_LIBRARY": "/bin/false",
        },
    )


def alembic(
    folder, dsn, recipe, plugins="autogenerate_plugins=['alembic.autogenerate.*', '~alembic.autogenerate.treaty'],"
):
    program = PYTHON / "env/bin/alembic"
    output(program, "init", "migrations", cwd=folder)
    (folder / "migrations/env.py").write_text(f"""
import sqlalchemy as sa
from alembic import context
models = sa.MetaData()
sa.Table("product", models, sa.Column("id", sa.Integer, primary_key=True), sa.Column("stock", sa.Integer), sa.Column("note", sa.Text))
include_name = None
{recipe}
with sa.create_engine("{dsn.replace("postgresql:", "postgresql+psycopg:")}").begin() as db:
    context.configure(db, target_metadata=models, {plugins} include_name=include_name)
    context.run_migrations()
""")
    output(program, "revision", "--autogenerate", cwd=folder)
    output(program, "upgrade", "head", cwd=folder)


def drizzle(folder, dsn, recipe):
    (folder / "schema.ts").write_text("""import { integer, pgTable, text } from 'drizzle-orm/pg-core';
export const product = pgTable('product', { id: integer().primaryKey(), stock: integer(), note: text() });""")
    (folder / "drizzle.config.ts").write_text(
        f"export default {{ dialect: 'postgresql', schema: './schema.ts', dbCredentials: {{ url: '{dsn}' }}, {recipe} }};"
    )
    node("drizzle-kit", "push", "--force", folder=folder)


def prisma(folder, dsn, recipe):
    """With the schema engine in WebAssembly, which comes in the package."""
    (folder / "schema.prisma").write_text(
        f'datasource db {{\n provider = "postgresql"\n url = "{dsn}"\n}}\nmodel product {{\n id Int @id\n stock Int?\n note String?\n}}\n'
    )
    (folder / "prisma.config.ts").write_text(f"""import {{ PrismaPg }} from '@prisma/adapter-pg';
import pg from 'pg';
// That engine cannot read the catalog's type "char". Only its list of CHECK constraints, which Prisma does not migrate, needs the values.
const addFields = pg.Result.prototype.addFields;
pg.Result.prototype.addFields = function (fields) {{
  addFields.call(this, fields.map((field) => (field.dataTypeID === 18 ? {{ ...field, dataTypeID: 25 }} : field)));
}};
const query = pg.Client.prototype.query;
pg.Client.prototype.query = function (statement, ...rest) {{
  const listsChecks = /contype AS constraint_type/i.test(statement.text);
  return query.call(this, listsChecks ? {{ ...statement, text: 'SELECT $1::text[] WHERE false' }} : statement, ...rest);
}};
const recipe = {{ {recipe} }};
export default {{ ...recipe, experimental: {{ ...recipe.experimental, adapter: true }}, engine: 'js', schema: 'schema.prisma',
  adapter: async () => new PrismaPg({{ connectionString: '{dsn}' }}) }};""")
    node("prisma", "db", "push", "--accept-data-loss", "--skip-generate", folder=folder)


def rails(folder, dsn, recipe):
    """db:migrate with its dump, and then db:schema:load of all but the application's table."""
    output(
        "ruby",
        "-e",
        f"""require "active_record"
        {recipe}
        ActiveRecord::Base.establish_connection("{dsn}")
        ActiveRecord::Base.connection.add_column(:product, :note, :text)
        File.open("schema.rb", "w") {{ |f| ActiveRecord::SchemaDumper.dump(ActiveRecord::Base.connection, f) }}
        eval File.read("schema.rb").sub(/^  create_table "product".*?^  end$/m, "")""",
        cwd=folder,
    )


def install():
    OUT.mkdir(parents=True, exist_ok=True)
    if (
        not (OUT / "installed.json").exists()
        or (OUT / "installed.json").read_bytes() != (HERE / "package-lock.json").read_bytes()
    ):
        for name in "package.json", "package-lock.json":
            shutil.copy(HERE / name, OUT)
        output("npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", cwd=OUT)
        shutil.copy(HERE / "package-lock.json", OUT / "installed.json")
    output(ROOT / "scripts/setup", "ruby")
    output(ROOT / "tests/clients/python/build", PYTHON)


def survives(migrate):
    name = f"shop{next(numbers)}"
    w.sql(w.dsn["postgresql"], f"CREATE DATABASE {name}")
    dsn = urlsplit(w.dsn["postgresql"])._replace(path=name).geturl()
    w.sql(
        dsn,
        "CREATE TABLE product (id int PRIMARY KEY, stock int); INSERT INTO product VALUES (1, 100);" + PACKAGE_TABLES,
    )
    proxy, xid = w.proxy(databases=[dsn]), w.begin()
    w.sql(with_port(dsn, proxy.ports["postgresql"]), f"SET treaty_xid = '{xid}'; UPDATE product SET stock = 99")
    before = w.sql(dsn, OWN_TABLES)
    check_equal("Treaty's tables", len(before.split()), 6)
    with tempfile.TemporaryDirectory(dir=OUT) as folder:
        migrate(Path(folder), dsn)
    check_equal("the new column", w.sql(dsn, "SELECT count(note) FROM product"), "0")
    kept = w.sql(dsn, OWN_TABLES) == before
    status = w.tc.api(f"transactions/{xid}/rollback", {"wait_ms": 20000})["status"]
    check_equal(
        "the rollback",
        (status, w.sql(dsn, "SELECT stock FROM product")),
        ("Rollbacked", "100") if kept else ("RollbackFailed", "99"),
    )
    proxy.stop()
    return kept


chosen = select_cases((alembic, drizzle, prisma, rails), sys.argv[2:])
install()
build, numbers = Path(sys.argv[1]).resolve(), itertools.count(1)
w = ProxyWorld(
    str(ROOT), *(str(build / "bin" / name) for name in ("treatyd", "treaty", "treaty-proxy")), ["postgresql"]
)
for tool in chosen:
    recipe = re.search(rf"### {tool.__name__}\n.*?```\w+\n(.*?)```", PAGE, re.S | re.I)[1]
    check(f"{tool.__name__} needs the recipe", not survives(lambda folder, dsn, tool=tool: tool(folder, dsn, "")))
    check(
        f"the recipe for {tool.__name__} works",
        survives(lambda folder, dsn, tool=tool, recipe=recipe: tool(folder, dsn, recipe)),
    )
    if tool is alembic:
        check("the package's plugin replaces it", survives(lambda folder, dsn: alembic(folder, dsn, "", plugins="")))
    print(tool.__name__, "ok", flush=True)
