"""The hook leaves the sessions of other engines as they are."""

from sqlalchemy import create_engine, text
from sqlalchemy.orm import Session

import treaty.sqlalchemy


def test_the_info_of_a_session_without_the_hook_has_only_the_applications_keys() -> None:
    treaty.sqlalchemy.install(create_engine("sqlite://"))
    with Session(create_engine("sqlite://"), info={"user": 7}) as session:
        session.execute(text("SELECT 1"))
        assert session.info == {"user": 7}
