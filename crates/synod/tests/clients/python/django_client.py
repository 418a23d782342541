"""Django with the app in shop/. partitions/sql_clients.rs describes the arguments and the tables."""

import sys
from unittest import TestCase

import django
import pymysql
from django.apps import apps
from django.conf import settings
from django.core.management import call_command
from django.core.paginator import Paginator
from django.db import IntegrityError, transaction
from django.db.models import Avg, Count, Exists, F, Max, OuterRef, Q, Sum

LOGIN = dict(zip(["PORT", "USER", "PASSWORD"], sys.argv[1:], strict=True))
same, raises = TestCase().assertEqual, TestCase().assertRaises
pymysql.install_as_MySQLdb()
DATABASE = {"ENGINE": "django.db.backends.mysql", "HOST": "127.0.0.1", "NAME": "app"}
settings.configure(
    DATABASES={"default": DATABASE | LOGIN},
    INSTALLED_APPS=["django.contrib.contenttypes", "django.contrib.auth", "shop"],
    DEFAULT_AUTO_FIELD="django.db.models.BigAutoField",
)
django.setup()
User, Order = apps.get_model("shop.User"), apps.get_model("shop.Order")
users, orders = User.objects, Order.objects


def names(found):
    return [user.name for user in found]


def migrate():
    call_command("migrate")
    call_command("migrate", "shop", "0001")
    call_command("migrate")
    call_command("makemigrations", check=True)
    call_command("check", databases=["default"])
    same(list(users.order_by("id").values_list("name", "visits")), [("eve", 0), ("Bob", 0)])
    # Django's own tables are not sharded.
    permissions = apps.get_model("auth.Permission").objects
    same(permissions.filter(content_type__app_label="shop").count(), 8)


def create():
    same(users.create(name="ann", email="ann@example.com", profile={"a": [1]}).id, 3)
    users.bulk_create(User(name=name, email=f"{name}@example.com") for name in ["Dan", "cy"])
    orders.bulk_create(
        Order(user=user, total=total) for user in users.all() for total in range(1, user.id)
    )


def read():
    same(users.get(email="ANN@example.com").profile, {"a": [1]})
    same(names(users.filter(profile__a__0=1)), ["ann"])
    same(names(users.filter(Q(id=1) | Q(name__icontains="B")).order_by("-id")), ["Bob", "eve"])
    same(names(Paginator(users.order_by("name"), 2).page(2)), ["cy", "Dan"])
    same((users.first().id, users.last().id, users.filter(name="x").exists()), (1, 5, False))
    totals = orders.aggregate(a=Avg("total"), m=Max("total"), n=Count("total", distinct=True))
    same(totals, {"a": 2, "m": 4, "n": 4})
    by_total = orders.values_list("total").annotate(n=Count("id")).order_by("-n")
    same(list(by_total[:2]), [(1, 4), (2, 3)])
    spenders = users.annotate(spent=Sum("order__total")).filter(spent__gt=3)
    same(names(spenders.order_by("-spent")), ["cy", "Dan"])
    same(spenders.count(), 2)
    same(names(users.filter(order__total__gte=3).distinct().order_by("name")), ["cy", "Dan"])
    same(names(users.filter(~Exists(orders.filter(user=OuterRef("pk"))))), ["eve"])
    same(orders.select_related("user").latest("total", "placed").user.name, "cy")
    loaded = users.prefetch_related("order_set").order_by("id")
    same([len(user.order_set.all()) for user in loaded], [0, 1, 2, 3, 4])


def change():
    same(users.update(visits=F("visits") + 1), 5)
    with transaction.atomic():
        for user in users.select_for_update().filter(id__in=[1, 2]):
            user.visits += 1
            user.save()
        # One of the two goes to the shard that does not have this address.
        for _ in range(2):
            with raises(IntegrityError), transaction.atomic():
                users.create(name="again", email="ann@example.com")
    # This assigns every column, including the unchanged shard key.
    order = orders.get(user_id=2)
    order.total = 11
    order.save()
    users.bulk_update([User(id=3, visits=30), User(id=4, visits=40)], ["visits"])
    same(users.update_or_create(name="eve", defaults={"visits": 9})[1], False)
    same(users.get(name="cy").delete(), (5, {"shop.Order": 4, "shop.User": 1}))
    with transaction.atomic():
        orders.all().delete()
        transaction.set_rollback(True)
    same([user.visits for user in users.order_by("id")], [9, 2, 30, 40])
    same(orders.aggregate(sum=Sum("total")), {"sum": 20})


migrate()
create()
read()
change()
