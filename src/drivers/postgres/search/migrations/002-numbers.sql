-- | A B-tree of the numbers and dates of indexes in format 2.
create table if not exists holdfast_search_number (
  value float8 not null, shard text collate "C" not null, field text collate "C" not null, key text collate "C" not null,
  primary key (shard, field, value, key)
)
;
-- | Every query reads the whole pending list of the GIN index, but flushing a short one makes an import slow. So the
-- | writer chooses its length, which the index's own setting would override.
alter index holdfast_search_terms reset (gin_pending_list_limit)
;
