"""What the database hooks share, with a proxy and without one."""
