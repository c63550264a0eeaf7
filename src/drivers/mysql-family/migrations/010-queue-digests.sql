-- | The digest of the message that an id is remembered for. MySQL has no `add column if not exists`.
set @holdfast_statement = if(exists (select 1 from information_schema.columns
    where table_schema = database() and table_name = 'holdfast_queue_seen' and column_name = 'digest'),
  'do 0', 'alter table holdfast_queue_seen add column digest bigint, algorithm = instant')
;
prepare holdfast_statement from @holdfast_statement
;
execute holdfast_statement
;
deallocate prepare holdfast_statement
;
