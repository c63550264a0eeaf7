-- | The migration keeps any settings that an operator has given the table. Its lock blocks neither reads nor writes.
if (select reloptions from pg_class where oid = 'holdfast_queue_message'::regclass) is null then
  -- | Every take passes the index entries of what was taken since the last vacuum. By default, autovacuum waits until
  -- | a fifth of the table is dead, and skips the indexes if the dead rows lie on few pages, as those at the front of
  -- | a queue do.
  alter table holdfast_queue_message set (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_cost_delay = 0, vacuum_index_cleanup = true);
end if
;
