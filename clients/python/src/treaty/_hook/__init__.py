"""The database hooks' shared code, with or without a proxy, and the hooks for threads, Celery and Django's on_commit()."""
