-- | The digest of the message that an id is remembered for. It counts only while `digest_until` equals `until`, because
-- | release 0.6 renews an expired row without clearing it.
alter table holdfast_queue_seen add column if not exists digest bigint, add column if not exists digest_until timestamptz
;
