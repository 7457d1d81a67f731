"""Tiered storage: keeps the old records of a partition in an object store, and only its tail on the local disks.

The log keeps one start offset, the local one. What lies before it is a list of objects in the metadata
(`metadata/tiers`), and clients see the partition's *first offset*. Only the leader uploads and serves old records.

Begin with `service`, which connects the parts. The path of a segment:

1. A write or the check of retention closes a segment (`segment/sizing`), and `tiers/service` visits the partition on
   its leader. `tiers/copying` builds an object in the `object_format` from the segment, once that is below the last
   stable offset.
2. `tiers/uploads` has `controller/tiers` record the object as begun, writes it to the store at the speed that `pace`
   allows, and has it recorded as stored. `tiers/marked_store` refuses any store but the cluster's own.
3. `tiers/retention` finds the stored segments that exceed the local retention. The leader raises its log start, and
   the followers take that over. Clients still get the first offset (`Replicas.first_offset`). On a disk that is short
   of room, `tiers/room` has segments closed, uploaded and freed early, as `room_plan` chooses.
4. For a Fetch below the log start, `dataplane/fetch_reader` calls `tiers/reads`, and ListOffsets uses `search`.
   `tiers/load_plan` chooses the blocks that `tiers/cache` loads with `tiers/store_reader`, and their arrival wakes the
   Fetch. If the store fails, that reader also asks another broker.
5. Ordinary retention and DeleteRecords raise the first offset in the metadata, which drops the objects below it.
   `tiers/deletion` deletes them after a delay.

`threaded_store` calls a bucket or a `folder_store`, which `probe` tests before its first use. `status` and
`lost_objects` have what an operator sees. `filling` makes a restore wait for the uploads. `stale_leaders` handles a
leader that lacks stored records.

Invariants: no local record is deleted before the metadata has its object as stored, or has a first offset above it; an
object is deleted only because the metadata has it as dropped.
"""
