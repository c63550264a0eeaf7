-- | The digest of the message that an id is remembered for.
alter table holdfast_queue_seen add column digest bigint, algorithm = instant
;
