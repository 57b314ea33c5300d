"""What the demo shows: the screen, the two purchases of each mode, and the books."""
