"""Alters a sharded table that has rows."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = (("shop", "0001_initial"),)
    operations = (
        migrations.RenameField("User", "nick", "name"),
        migrations.AlterField("User", "name", models.CharField(max_length=80, db_index=True)),
        migrations.AddField("User", "visits", models.PositiveIntegerField(default=0)),
        migrations.AddField("User", "profile", models.JSONField(null=True)),
        migrations.RemoveField("User", "fax"),
    )
