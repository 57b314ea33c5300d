import os

import models
from alembic import context
from sqlalchemy import create_engine

import treaty.sqlalchemy

with treaty.sqlalchemy.install(create_engine(os.environ["DATABASE_URL"])).connect() as connection:
    context.configure(connection=connection, target_metadata=models.SQLModel.metadata)
    with context.begin_transaction():
        context.run_migrations()
