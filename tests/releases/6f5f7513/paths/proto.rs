use released::close::{self as _, CloseReason as _};
use released::{
    self as _, ORIGINS_MAX as _, Revision as _, SNAPSHOT_LEN_MAX as _, SNAPSHOT_VERSION as _, Snapshot as _,
    SnapshotError as _, SnapshotRecord as _, SnapshotWriter as _, Stamp as _, VersionVector as _,
};
methods!(released::close::CloseReason: code from_code name);
use released::codec::{self as _, Decoded as _};
use released::demand::{self as _, decode as _, encode as _};
use released::frame::{
    self as _, Busy as _, COUNT_MAX as _, Chunk as _, Counts as _, CountsPull as _, EXTENSIONS_MAX as _,
    EntityChange as _, EntityRecord as _, Extensions as _, FRAME_LEN_MAX as _, Fetch as _, Frame as _, FrameError as _,
    FrameKind as _, FullSyncRequired as _, Gossip as _, HealthChange as _, Heartbeat as _, Hello as _, KINDS_MAX as _,
    Leave as _, NAME_LEN_MAX as _, PERIODS as _, ProbeFailures as _, Pull as _, Query as _, RECORDS_LEN_MAX as _,
    Records as _, Report as _, RightsGrant as _, RightsRequest as _, SPANS_MAX as _, Slot as _, SlotGroup as _,
    Span as _, Spans as _, TEXT_LEN_MAX as _, TargetHealth as _, VERSION as _, VERSION_OLDEST as _, VersionRange as _,
    extension as _,
};
methods!(released::frame::Frame: kind);
methods!(released::frame::Span: size);
methods!(released::frame::EntityRecord: size);
use released::kind::{self as _, FrameKind as _};
methods!(released::kind::FrameKind: all from_number number name min_version len_max);
