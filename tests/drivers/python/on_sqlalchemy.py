from contextlib import suppress

import sqlalchemy as sa
from sqlalchemy.dialects import mysql, postgresql
from sqlalchemy.ext.automap import automap_base
from sqlalchemy.orm import Session
from steps import INIT_SQL, PG, SAMPLE, URL, Abort, error_of, show

engine = sa.create_engine(
    URL._replace(scheme="postgresql+psycopg2" if PG else "mysql+pymysql").geturl(), pool_pre_ping=True
)
if INIT_SQL:
    sa.event.listen(engine, "connect", lambda db, _: (db.cursor().execute(INIT_SQL), db.commit()))
Base = automap_base()
Base.prepare(autoload_with=engine, reflection_options={"only": ["author", "book", "tag", "book_tag", "sample"]})
Author, Book, Tag, Sample = (Base.classes[name] for name in ("author", "book", "tag", "sample"))


def in_session(function):
    with Session(engine) as session, session.begin():
        return function(session)


def step(function):
    show(function.__name__, in_session, function)


@step
def create_with_children(s):
    tags = [s.get(Tag, 1), Tag(name="new")]
    author = Author(
        name="dan", book_collection=[Book(title=f"part {n}", price=n, tag_collection=tags) for n in range(5)]
    )
    s.add(author)
    s.flush()
    return author.id, author.balance, [book.id for book in author.book_collection]


@step
def update(s):
    for author in s.scalars(sa.select(Author).order_by(Author.id).with_for_update()):
        author.balance += 1
    return s.execute(
        sa.update(Book).where(Book.author_id == Author.id, Author.name == "ann").values(price=Book.price * 2)
    ).rowcount


@step
def delete(s):
    s.delete(s.get(Book, 3))


@step
def upsert(s):
    insert = (
        (postgresql if PG else mysql)
        .insert(Author)
        .values([{"name": "bob", "balance": 7}, {"name": "eve", "balance": 8}])
    )
    return s.execute(
        insert.on_conflict_do_update(index_elements=["name"], set_={"balance": insert.excluded.balance})
        if PG
        else insert.on_duplicate_key_update(balance=insert.inserted.balance)
    ).rowcount


@step
def batches(s):
    s.execute(sa.insert(Tag), [{"name": str(n)} for n in range(20)])
    s.execute(sa.update(Tag), [{"id": n, "name": "renamed"} for n in (1, 2)])


@step
def types(s):
    s.add(Sample(id=3, doc=sa.literal({"b": ["雪"]}, sa.JSON), **SAMPLE))
    s.execute(sa.update(Sample).where(Sample.id == 1).values(SAMPLE))
    rows = s.execute(sa.select(Sample.__table__).order_by("id")).all()
    s.delete(s.get(Sample, 2))
    return list(map(tuple, rows))


@step
def savepoint(s):
    s.get(Author, 1).balance = 5
    with suppress(Abort), s.begin_nested():
        s.get(Author, 2).balance = 6
        s.flush()
        raise Abort

    def duplicate():
        with s.begin_nested():
            s.add(Author(name="ann"))

    return error_of(duplicate)


@step
def join(s):
    return s.execute(
        sa.select(Author.name, Author.balance, Book.id, Book.price).outerjoin(Book).order_by(Author.id, Book.id)
    ).all()
