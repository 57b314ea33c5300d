"""Tells a driver's or an ORM's error from the application's own."""

import re

from .._errors import has_errno, is_conflict, is_in_failed_transaction, sqlstate

# By an error's own class, so the application's subclass or wrapper is not among them.
_MODULES = re.compile(r"(?:psycopg2?|asyncpg|pymysql|MySQLdb|aiomysql|asyncmy|sqlalchemy|django\.db|tortoise)\b")
_MYSQL_REFUSAL = 29999


def is_driver_error(error: BaseException) -> bool:
    if isinstance(error, ExceptionGroup):
        return type(error) is ExceptionGroup and all(map(is_driver_error, error.exceptions))
    return bool(_MODULES.match(type(error).__module__))


def comes_from_conflict(error: BaseException, has_swallowed_one: bool) -> bool:
    """After a swallowed conflict, the local transaction's next statement fails in its place."""
    is_aftermath = is_in_failed_transaction(error) or type(error).__name__ == "PendingRollbackError"
    return is_conflict(error) or has_swallowed_one and is_aftermath


def may_follow_rollback(error: BaseException) -> bool:
    """True for the error of a write after the global rollback. Other refusals have the same codes."""
    if isinstance(error, ExceptionGroup):
        return all(map(may_follow_rollback, error.exceptions))
    return sqlstate(error) == "25000" or has_errno(error, _MYSQL_REFUSAL)
