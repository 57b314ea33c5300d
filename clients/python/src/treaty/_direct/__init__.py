"""AT mode on PostgreSQL with capture and no proxy. Start at session.py."""
