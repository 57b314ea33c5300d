"""Calls between services, and their receipts. clients/README.md has the rules."""
