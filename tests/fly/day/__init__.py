"""The ordinary day. `plan` draws from the table in `moves`; `course` makes the moves and checks the table in `laws`."""
