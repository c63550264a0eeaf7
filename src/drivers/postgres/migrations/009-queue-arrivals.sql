-- | A concurrent build waits for every open transaction, and cannot be part of a script that runs as one.
-- | A plain build blocks writes, so for a large table it is left to the operator.
if pg_relation_size('holdfast_queue_message'::regclass) < 33554432 then
  create index if not exists holdfast_queue_arrived on holdfast_queue_message (queue, since) where state = 'r' and since > '-infinity';
end if
;
