"""The usual work of a Django application; see player.py."""

import sys
from datetime import date, datetime
from datetime import timezone as tz
from decimal import Decimal
from urllib.parse import urlsplit
from uuid import UUID

import django
from django.conf import settings
from django.db import IntegrityError, connection, transaction
from django.db.models import Case, F, Sum, Value, When
from django.db.models.functions import Concat
from django.utils import timezone

from player import Tables, play

mode, dsn = sys.argv[1:]
place = urlsplit(dsn)
ENGINE = {"postgresql": "postgresql", "mysql": "mysql", "sqlite": "sqlite3"}
# The agent writes the file, too: whoever reads first and writes later in one
# transaction would find it locked, and SQLite does not wait then.
OPTIONS = {"transaction_mode": "IMMEDIATE"} if place.scheme == "sqlite" else {}
settings.configure(
    INSTALLED_APPS=["shop"],
    USE_TZ=True,
    DEFAULT_AUTO_FIELD="django.db.models.BigAutoField",
    DATABASES={
        "default": {
            "ENGINE": "django.db.backends." + ENGINE[place.scheme],
            "NAME": place.path if place.scheme == "sqlite" else place.path[1:],
            "OPTIONS": OPTIONS,
            "HOST": place.hostname or "",
            "PORT": place.port or "",
            "USER": place.username or "",
            "PASSWORD": place.password or "",
        }
    },
)
django.setup()
# The same for all who are compared.
timezone.now = lambda: datetime(2026, 2, 3, 4, 5, 6, 789012, tz.utc)

from shop.models import Customer, Note, Order, Product  # noqa: E402

MODELS = [Customer, Product, Order, Order.products.through, Note]
PEN, INK = UUID(int=1), UUID(int=2)


def tables() -> Tables:
    found = {}
    with connection.cursor() as cursor:
        for model in MODELS:
            cursor.execute(f"SELECT * FROM {model._meta.db_table} ORDER BY 1")
            found[model._meta.db_table] = [[repr(value) for value in row] for row in cursor.fetchall()]
    return found


def create() -> object:
    ann = Customer.objects.create(name="Ann", balance=Decimal("10.50"), born=date(1990, 2, 28), settings={"a": [1]})
    order = Order.objects.create(customer=ann)
    return ann.pk, order.pk


def save() -> object:
    bob = Customer(name="Bob", email="bob@example.org")
    bob.save()
    bob.balance = Decimal("7.00")
    bob.save()
    bob.email = None
    bob.save(update_fields=["email"])
    return bob.pk


def save_with_key() -> object:
    """First an UPDATE that finds nothing, then an INSERT."""
    Product(code=PEN, title="Pen", price=1.1, stock=10, picture=b"\0\xff'").save()
    Product(code=PEN, title="Pen, blue", price=1.2, stock=10).save()


def bulk_create() -> object:
    made = Customer.objects.bulk_create([Customer(name=f"Customer {i}", balance=i) for i in range(20)])
    return [c.pk for c in made]


def bulk_create_conflicts_ignored() -> object:
    Customer.objects.bulk_create(
        [Customer(name="Ann", balance=99), Customer(name="Eve", balance=1)], ignore_conflicts=True
    )


def bulk_create_conflicts_updated() -> object:
    able = connection.features.supports_update_conflicts_with_target
    Customer.objects.bulk_create(
        [Customer(name="Ann", balance=12), Customer(name="Zoe", balance=2)],
        update_conflicts=True,
        update_fields=["balance", "updated"],
        unique_fields=["name"] if able else None,
    )


def bulk_update() -> object:
    found = list(Customer.objects.filter(name__startswith="Customer 1"))
    for customer in found:
        customer.balance += 1
        customer.settings = {"raised": True}
    return Customer.objects.bulk_update(found, ["balance", "settings"])


def get_or_create() -> object:
    return [
        (c.pk, new)
        for c, new in (
            Customer.objects.get_or_create(name="Ann"),
            Customer.objects.get_or_create(name="Kim", defaults={"balance": 3}),
        )
    ]


def update_or_create() -> object:
    return [
        (c.pk, new)
        for c, new in (
            Customer.objects.update_or_create(name="Kim", defaults={"balance": 4}),
            Customer.objects.update_or_create(name="Lee", defaults={"balance": 5}),
        )
    ]


def nested_atomic() -> object:
    with transaction.atomic():
        Customer.objects.filter(name="Kim").update(active=False)
        try:
            with transaction.atomic():
                Customer.objects.create(name="Max")
                Customer.objects.create(name="Ann")
        except IntegrityError:
            caught = True
        with transaction.atomic():
            made = Customer.objects.create(name="Mia")
    return caught, made.name


def atomic_rolled_back() -> object:
    try:
        with transaction.atomic():
            Customer.objects.create(name="Nobody")
            Customer.objects.update(balance=0)
            raise KeyError
    except KeyError:
        return Customer.objects.filter(name="Nobody").count()


def select_for_update() -> object:
    with transaction.atomic():
        ann = Customer.objects.select_for_update().get(name="Ann")
        ann.balance -= 1
        ann.save()
        order = (
            Order.objects.select_related("customer")
            .select_for_update(of=("self",) if connection.features.has_select_for_update_of else ())
            .get(customer=ann)
        )
        order.state = "paid"
        order.save()
    return ann.balance


def select_skip_locked() -> object:
    with transaction.atomic():
        order = (
            Order.objects.select_for_update(skip_locked=connection.features.has_select_for_update_skip_locked)
            .order_by("pk")
            .first()
        )
        order.state = "sent"
        order.save()


def f_expressions() -> object:
    Customer.objects.filter(name="Ann").update(balance=F("balance") * 2 + 1)
    Product.objects.update(stock=F("stock") - 1, price=F("price") * 1.5)
    ann = Customer.objects.get(name="Ann")
    ann.balance = F("balance") - Decimal("0.25")
    ann.save()
    ann.refresh_from_db()
    return ann.balance


def update_by_case() -> object:
    return Customer.objects.filter(born=None).update(
        email=Case(When(balance__gt=10, then=Value("rich@example.org")), default=F("name"))
    )


def update_by_subquery() -> object:
    return Order.objects.filter(customer__name="Ann").update(state="seen")


def update_by_functions() -> object:
    """On SQLite, REGEXP calls a function of Django."""
    return (
        Customer.objects.filter(name__regex="^Customer 1").update(name=Concat("name", Value("!"))),
        Customer.objects.filter(settings__raised=True).update(settings={}),
    )


def raw_sql() -> object:
    with connection.cursor() as cursor:
        cursor.executemany("INSERT INTO shop_note (text) VALUES (%s)", [["one"], ["50%"]])
        return cursor.rowcount


def many_to_many() -> object:
    ink = Product.objects.create(code=INK, title="Ink", price=0.1)
    order = Order.objects.get(customer__name="Ann")
    order.products.add(ink, Product.objects.get(code=PEN))
    order.products.remove(ink)
    order.products.set([ink])
    return order.products.aggregate(Sum("price"))


def check_violated() -> object:
    return Product.objects.filter(code=INK).update(price=-1)


def delete() -> object:
    return Customer.objects.get(name="Bob").delete()


def delete_with_related() -> object:
    """Django deletes orders and their products and lets notes go on."""
    ann = Customer.objects.get(name="Ann")
    for i in range(3):
        Note.objects.create(order=ann.orders.create(), text=f"note {i}")
    return ann.delete()


def delete_many() -> object:
    return Customer.objects.filter(name__startswith="Customer").delete()


with connection.schema_editor() as editor:
    for model in MODELS:
        if not model._meta.auto_created:
            editor.create_model(model)
play(
    mode,
    [
        create,
        save,
        save_with_key,
        bulk_create,
        bulk_create_conflicts_ignored,
        bulk_create_conflicts_updated,
        bulk_update,
        get_or_create,
        update_or_create,
        nested_atomic,
        atomic_rolled_back,
        select_for_update,
        select_skip_locked,
        f_expressions,
        update_by_case,
        update_by_subquery,
        update_by_functions,
        raw_sql,
        many_to_many,
        check_violated,
        delete,
        delete_with_related,
        delete_many,
    ],
    tables,
)
