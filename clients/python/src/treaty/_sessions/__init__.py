"""Lets a block use the SQLAlchemy sessions of its request. clients/README.md has the rules."""
