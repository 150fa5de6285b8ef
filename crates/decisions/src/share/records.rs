//! The records of `__share_group_state`: a snapshot of a share partition, or an update since its latest snapshot.

use crate::machine::records;
use ottla_messages::share_snapshot_key::ShareSnapshotKey;
use ottla_messages::share_snapshot_value::ShareSnapshotValue;
use ottla_messages::share_update_key::ShareUpdateKey;
use ottla_messages::share_update_value::ShareUpdateValue;

records! {
    Snapshot(ShareSnapshotKey, ShareSnapshotValue) |_| 0;
    Update(ShareUpdateKey, ShareUpdateValue) |_| 0;
}
