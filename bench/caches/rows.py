"""The titles of the measurements, in their order. A row has the name of its function, which also holds its bound."""

from collections.abc import Awaitable, Callable

from caches import downloads, purges, responses
from caches.fleet import Cell, Cluster, Fleet

SIDE_BY_SIDE: dict[Callable[[Fleet], Awaitable[Cell]], str] = {
    responses.misses: "200 simultaneous misses",
    responses.cookies: "… `public`, each with its own cookie",
    responses.after_error: "… after one 503",
    responses.slow_service: "… the service takes 6 s",
    responses.expiry: "Expiry under load, `stale-while-revalidate`: of 600",
    responses.outage: "Service drops connections, `stale-if-error`: of 30",
    responses.unchanged: "Expired and unchanged, 1 MB",
    responses.conditional_hit: "Hit with a matching `If-None-Match`",
    responses.conditional_misses: "200 such requests, empty cache",
    responses.heads: "10 HEADs after a GET",
    responses.slow_first: "A slow first client, and 10 fast ones",
    responses.impatient: "Service takes 1.5 s, 100 clients wait 1 s",
    responses.set_cookie: "Response with `Set-Cookie`",
    responses.after_post: "New body after a POST: here, other region",
    downloads.slow_hits: "100 slow downloads of 1.5 MB: hits",
    downloads.slow_misses: "… misses",
    downloads.slow_hits_h2: "… hits, HTTP/2",
    downloads.slow_misses_h2: "… misses, HTTP/2",
    downloads.memory: "Memory without files after 300 MB, bound 64 MiB",
}

OF_THE_CLUSTER: dict[Callable[[Cluster], Awaitable[Cell]], str] = {
    purges.purge_delay: "Purge reaches a node 150 ms away: median, slowest",
    purges.write_delay: "Write reaches that node: median, slowest",
    purges.foreign_key: "Purge of a key that only another node has",
    purges.extent: "URL, prefix, write: all variants, and nothing else",
    purges.unrelated_purges: "200 requests between purges of other keys",
    purges.race_fill: "Purge or write that races a fill",
    purges.race_validation: "… a validation",
    purges.random_races: "1,500 requests between 60 random purges and writes",
    purges.partition_all: "Purge of everything in a partition: after healing",
    purges.partition_some: "… key, URL, prefix and write, on both sides",
}

CPU = "cpu"
TITLES = {row.__name__: title for row, title in [*SIDE_BY_SIDE.items(), *OF_THE_CLUSTER.items()]}
TITLES[CPU] = "CPU time of a hit of 1 KiB; ratio, with quartiles"
