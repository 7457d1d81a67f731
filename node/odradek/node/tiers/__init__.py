"""Tiered storage: keeps the old records of a partition in an object store, and only its tail on the local disks.

The log keeps one start offset, the local one. What lies before it is a list of objects in the metadata
(`metadata/tiers`), and clients see the partition's *first offset*. Only the leader uploads and serves old records.

Begin with `service`, which connects the parts. `uploads` writes objects in the format of `object_format`, at the speed
that `pace` allows. `retention` frees both tiers, and `deletion` removes dropped objects. `reads` and `search` serve
consumers from `cache`, which `store_reader` fills as `load_plan` decides.
`status` and `lost_objects` have what an operator sees. `room` frees a short disk, as `room_plan` chooses.
`filling` makes a restore wait for the uploads. `stale_leaders` handles a leader that lacks stored records.
`threaded_store` calls a bucket or a `folder_store`, which `probe` tests before its first use. `marked_store`
refuses any store but the cluster's own.

Invariants: no local record is deleted before the metadata has its object as stored, or has a first offset above it; an
object is deleted only because the metadata has it as dropped.
"""
