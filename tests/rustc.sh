#!/bin/sh
# The RUSTC_WRAPPER of tests/run.sh: compiles unit tests without optimization.
#
# Debug builds optimize some libraries, for the nodes and the simulator. A profile cannot exempt their unit tests, which
# compile the library again and then run briefly. Only those of the limits compute for long.
case " $* " in
    *" --crate-name tidegate_limits "*) ;;
    *" --crate-name tidegate_"*" opt-level=1 "*" --test "*) exec "$@" -C opt-level=0 ;;
esac
exec "$@"
