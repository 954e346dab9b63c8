"""The table of laws. After each move, the checks run in this order, and each yields a sentence for each violation."""

from collections.abc import Callable, Iterator

from day.laws import cache, numbers, responses, rollouts, size, statements, status, strict
from day.world import World

# The name of a law, and one of its checks.
Law = tuple[str, Callable[[World], Iterator[str]]]

LAWS: list[Law] = [
    ("It fits", size.nodes_fit_their_machines),
    ("Revoked stays revoked", responses.revoked_keys_are_refused),
    ("Purged stays purged", cache.purged_stays_purged),
    # Waits until the nodes have reacted to the move, which the later checks rely on.
    ("The status is true", status.status_is_true),
    ("The status is true", rollouts.ends_are_reported),
    ("Only good rollouts spread", rollouts.only_good_rollouts_spread),
    ("The numbers agree", strict.limits_admit_their_number),
    ("The numbers agree", numbers.counts_equal_what_was_served),
    ("The numbers agree", statements.statements_equal_what_was_sold),
    ("Bystanders are served", responses.bystanders_are_served),
    ("Bystanders are served", responses.responses_are_open),
    ("Bystanders are served", responses.downloads_and_streams_are_whole),
    ("It fits", size.departed_members_vanish),
    ("It fits", size.files_and_rows_are_bounded),
]
