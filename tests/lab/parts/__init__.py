"""What several labs share (docs/testing.md). No judge belongs here: each lab decides alone what is harm."""
