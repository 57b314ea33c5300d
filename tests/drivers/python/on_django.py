from contextlib import suppress

import django
import pymysql
from django.conf import settings
from django.db import models, transaction
from django.db.backends.signals import connection_created
from steps import INIT_SQL, PG, SAMPLE, URL, Abort, error_of, step

pymysql.install_as_MySQLdb()
settings.configure(
    USE_TZ=False,
    TIME_ZONE="UTC",
    DATABASES={
        "default": {
            "ENGINE": "django.db.backends." + URL.scheme,
            "HOST": URL.hostname,
            "PORT": URL.port,
            "USER": URL.username,
            "PASSWORD": URL.password or "",
            "NAME": URL.path[1:],
        }
    },
    INSTALLED_APPS=["steps"],
)
django.setup()
if INIT_SQL:
    connection_created.connect(lambda connection, **_: connection.cursor().execute(INIT_SQL), weak=False)


def table(name):
    return type("Meta", (), {"app_label": "steps", "db_table": name})


class Author(models.Model):
    Meta = table("author")
    name = models.CharField(max_length=64, unique=True)
    balance = models.IntegerField(default=0)


class Tag(models.Model):
    Meta = table("tag")
    name = models.CharField(max_length=64)


class Book(models.Model):
    Meta = table("book")
    author = models.ForeignKey(Author, models.CASCADE)
    title = models.CharField(max_length=64)
    price = models.DecimalField(max_digits=8, decimal_places=2)
    tags = models.ManyToManyField(Tag, through="BookTag")


class BookTag(models.Model):
    Meta = table("book_tag")
    pk = models.CompositePrimaryKey("book_id", "tag_id")
    book = models.ForeignKey(Book, models.CASCADE)
    tag = models.ForeignKey(Tag, models.CASCADE)


class Sample(models.Model):
    Meta = table("sample")
    id = models.IntegerField(primary_key=True)
    big = models.BigIntegerField()
    amount = models.DecimalField(max_digits=20, decimal_places=6)
    ratio = models.FloatField()
    flag = models.BooleanField()
    note = models.TextField()
    born = models.DateField()
    raw = models.BinaryField()
    moment = models.DateTimeField()
    doc = models.JSONField()


@step
def create_with_children():
    author = Author.objects.create(name="dan")
    book = author.book_set.create(title="new", price="1.25")
    book.tags.add(1, Tag.objects.create(name="new"))
    book.tags.set([2, 3])
    return author.id, book.id


@step
def update_over_relation():
    return Book.objects.filter(author__name="ann").update(price=models.F("price") * 2)


@step
def delete_with_children():
    return Author.objects.get(name="bob").delete()


@step
def upsert():
    made = [Author.objects.update_or_create(name=name, defaults={"balance": 7})[1] for name in ("cid", "eve")]
    return made, [
        author.id
        for author in Author.objects.bulk_create(
            [Author(name=name, balance=8) for name in ("ann", "fay")],
            update_conflicts=True,
            update_fields=["balance"],
            unique_fields=["name"] if PG else None,
        )
    ]


@step
def batches():
    tags = Tag.objects.bulk_create(Tag(name=str(n)) for n in range(20))
    Tag.objects.bulk_create([Tag(id=1, name="ignored")], ignore_conflicts=True)
    return [tag.id for tag in tags], Tag.objects.bulk_update([Tag(id=n, name=f"renamed {n}") for n in (1, 2)], ["name"])


@step
def types():
    for key in (1, 3):
        Sample(id=key, doc={"b": ["雪"]}, **SAMPLE).save()
    return list(Sample.objects.order_by("id").values()), Sample.objects.filter(id=2).delete()


@step
@transaction.atomic
def savepoint():
    author = Author.objects.select_for_update().get(id=1)
    author.balance += 5
    author.save()
    with suppress(Abort), transaction.atomic():
        Author.objects.update(balance=0)
        raise Abort
    return error_of(transaction.atomic(lambda: Author.objects.create(name="ann")))


@step
def join():
    return list(Author.objects.annotate(total=models.Sum("book__price")).order_by("id").values_list().iterator(2))
