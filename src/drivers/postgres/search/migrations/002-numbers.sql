-- | A B-tree of the numbers and dates of indexes in format 2, and the function that writes such indexes.
create table if not exists holdfast_search_number (
  value float8 not null, shard text collate "C" not null, field text collate "C" not null, key text collate "C" not null,
  primary key (shard, field, value, key)
)
;
-- | Every query reads the whole pending list of the GIN index, but flushing a short one makes an import slow. So the writer
-- | chooses its length, which the index's own setting would override.
alter index holdfast_search_terms reset (gin_pending_list_limit)
;
-- | As `holdfast_search_apply`, with one statement for all documents of a batch. Their ids are distinct.
create or replace function holdfast_search_write(in_shard text, writes json, horizon bigint) returns jsonb
language plpgsql set enable_seqscan = off set jit = off
set gin_pending_list_limit = 64 as $write$
declare
  totals holdfast_search_shard;
  added holdfast_search_document[];
  removed holdfast_search_document[];
  newer jsonb;
begin
  select * into totals from holdfast_search_shard where id = in_shard for update;
  if not found then return null; end if;
  select coalesce(array_agg(sent) filter (where wins), '{}'),
    coalesce(array_agg(stored) filter (where wins and stored.key is not null), '{}'),
    coalesce(jsonb_agg(jsonb_build_array(stored.id, stored.version))
      filter (where (stored.version, stored.body) > (sent.version, sent.body)), '[]')
  into added, removed, newer
  from json_populate_recordset(null::holdfast_search_document, writes) sent
  left join lateral (select * from holdfast_search_document where key = in_shard || sent.id limit 1) stored on true,
  lateral (select stored.key is null or (stored.version, stored.body) < (sent.version, sent.body)) verdict (wins);
  if cardinality(added) >= 100 then perform set_config('gin_pending_list_limit', '4096', true); end if;

  delete from holdfast_search_document where key = any(array(select key from unnest(removed)));
  delete from holdfast_search_number where ctid = any(array(
    select (select n.ctid from holdfast_search_number n
      where n.shard = in_shard and n.field = f.key and n.value = v.value::float8 and n.key = d.key)
    from unnest(removed) d, jsonb_each(d.fields) f, jsonb_array_elements(f.value) v
    where jsonb_typeof(f.value -> 0) = 'number'));
  insert into holdfast_search_document (position, version, length, shard, id, key, repeats, fields, terms, body, words)
  select totals.position + ordinality, version, length, in_shard, id, in_shard || id, repeats, fields, terms, body, words
  from unnest(added) with ordinality;
  insert into holdfast_search_number
  select v.value::float8, in_shard, f.key, in_shard || d.id
  from unnest(added) d, jsonb_each(d.fields) f, jsonb_array_elements(f.value) v
  where jsonb_typeof(f.value -> 0) = 'number';

  insert into holdfast_search_word as w
  select term, sum(change) from (
    select unnest(terms), 1 from unnest(added) union all select unnest(terms), -1 from unnest(removed)) c (term, change)
  group by term having sum(change) <> 0 and strpos(min(term), '_') = 0
  on conflict (term) do update set documents = w.documents + excluded.documents;
  delete from holdfast_search_word where term = any(array(select unnest(terms) from unnest(removed))) and documents = 0;
  delete from holdfast_search_document where key = any(array(
    select key from holdfast_search_document where shard = in_shard and body = '' and version < horizon
    order by version limit 500));
  update holdfast_search_shard s
  set documents = s.documents + c.documents, length = s.length + c.length, position = s.position + cardinality(added)
  from (select coalesce(sum(change) filter (where body <> ''), 0), coalesce(sum(change * length), 0) from (
    select body, length, 1 from unnest(added) union all select body, length, -1 from unnest(removed)) d (body, length, change)
  ) c (documents, length)
  where s.id = in_shard;
  return newer;
end $write$
;
