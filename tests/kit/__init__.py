"""The parts from which scripts build their tests and benchmarks. Each folder of scripts has a link to this one.

processes               start, stop and signal a node or another program; read its CPU time and memory
host, workplace, clock  the namespaces, folders and clock of a script
fly                     Machines of a look-alike of Fly.io, with their cgroups and volumes
network, resolver       delays, losses and cuts between regions; DNS
database                PostgreSQL, alone or behind PgBouncer
services                the servers behind the gateway
calls, load             one blocking request; thousands of requests by HTTP/1.1 or HTTP/2
customers               consumers with keys and a plan
manual                  the examples in the pages of the manual
table                   rows of figures, some with bounds
"""
