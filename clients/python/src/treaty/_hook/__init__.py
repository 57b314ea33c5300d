"""The database hooks' shared code, with a proxy and without one, and the hook for Celery's tasks."""
