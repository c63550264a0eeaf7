-- Writes to a shard of a search index. A writer locks the shard's row, so positions become visible in order and updates
-- of word counts cannot deadlock.
--
-- Both functions return the ids and versions of the stored documents that are newer than those sent, or null if there
-- is no such shard. A deleted document has an empty body, and is removed once its version is below `horizon`.
--
-- The `set` clauses fix the plans. A plan made for an empty table would scan all of it, and be kept when it is full.
-- With sequential scans disabled, a query without an index looks so expensive that Postgres JIT-compiles it, at 100 ms
-- a statement, so JIT is off too.

-- Writes an index of format 2, with one statement for all documents of a batch. Their ids are distinct.
create or replace function holdfast_search_write(in_shard text, writes json, horizon bigint) returns jsonb
language plpgsql set enable_seqscan = off set jit = off set gin_pending_list_limit = 64 as $write$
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
    coalesce(
      jsonb_agg(jsonb_build_array(stored.id, stored.version)) filter (
        where (stored.version, stored.body) > (sent.version, sent.body)
      ),
      '[]'
    )
    into added, removed, newer
    from json_populate_recordset(null::holdfast_search_document, writes) sent
    left join lateral (select * from holdfast_search_document where key = in_shard || sent.id limit 1) stored on true,
      lateral (select stored.key is null or (stored.version, stored.body) < (sent.version, sent.body)) verdict (wins);
  if cardinality(added) >= 100 then perform set_config('gin_pending_list_limit', '4096', true); end if;
  delete from holdfast_search_document where key = any(array(select key from unnest(removed)));
  delete from holdfast_search_number
    where ctid = any(array(
      select (
        select n.ctid from holdfast_search_number n
        where n.shard = in_shard and n.field = f.key and n.value = v.value::float8 and n.key = d.key
      )
      from unnest(removed) d, jsonb_each(d.fields) f, jsonb_array_elements(f.value) v
      where jsonb_typeof(f.value -> 0) = 'number'
    ));
  insert into holdfast_search_document (position, version, length, shard, id, key, repeats, fields, terms, body, words)
    select totals.position + ordinality, version, length, in_shard, id, in_shard || id, repeats, fields, terms, body,
      words
    from unnest(added) with ordinality;
  insert into holdfast_search_number
    select v.value::float8, in_shard, f.key, in_shard || d.id
    from unnest(added) d, jsonb_each(d.fields) f, jsonb_array_elements(f.value) v
    where jsonb_typeof(f.value -> 0) = 'number';
  insert into holdfast_search_word as w
    select term, sum(change)
    from (
      select unnest(terms), 1 from unnest(added) union all select unnest(terms), -1 from unnest(removed)
    ) c (term, change)
    group by term
    having sum(change) <> 0 and strpos(min(term), '_') = 0
    on conflict (term) do update set documents = w.documents + excluded.documents;
  delete from holdfast_search_word where term = any(array(select unnest(terms) from unnest(removed))) and documents = 0;
  delete from holdfast_search_document
    where key = any(array(
      select key from holdfast_search_document
      where shard = in_shard and body = '' and version < horizon
      order by version limit 500
    ));

  update holdfast_search_shard s
    set documents = s.documents + c.documents, length = s.length + c.length, position = s.position + cardinality(added)
    from (
      select coalesce(sum(change) filter (where body <> ''), 0), coalesce(sum(change * length), 0)
      from (
        select body, length, 1 from unnest(added) union all select body, length, -1 from unnest(removed)
      ) d (body, length, change)
    ) c (documents, length)
    where s.id = in_shard;
  return newer;
end $write$
;

-- Writes an index of format 1, which has no rows in `holdfast_search_number`.
create or replace function holdfast_search_apply(in_shard text, writes json, horizon bigint) returns jsonb
language plpgsql set enable_seqscan = off set jit = off as $apply$
declare
  totals holdfast_search_shard;
  sent holdfast_search_document;
  stored holdfast_search_document;
  added text[] := '{}';
  removed text[] := '{}';
  newer jsonb := '[]';
begin
  select * into totals from holdfast_search_shard where id = in_shard for update;
  if not found then return null; end if;
  for sent in select * from json_populate_recordset(null::holdfast_search_document, writes) loop
    sent.shard := in_shard;
    sent.key := in_shard || sent.id;
    select * into stored from holdfast_search_document where key = sent.key;
    if found then
      if (stored.version, stored.body collate "C") > (sent.version, sent.body) then
        newer := newer || jsonb_build_array(jsonb_build_array(stored.id, stored.version));
        continue;
      end if;
      continue when (stored.version, stored.body) = (sent.version, sent.body);
      delete from holdfast_search_document where key = sent.key;
      removed := removed || stored.terms;
      totals.documents := totals.documents - (stored.body <> '')::int;
      totals.length := totals.length - stored.length;
    end if;

    added := added || sent.terms;
    totals.documents := totals.documents + (sent.body <> '')::int;
    totals.length := totals.length + sent.length;
    totals.position := totals.position + 1;
    sent.position := totals.position;
    insert into holdfast_search_document values (sent.*);
  end loop;

  insert into holdfast_search_word as w
    select term, sum(change)
    from (select unnest(added), 1 union all select unnest(removed), -1) c (term, change)
    where strpos(term, '_') = 0
    group by term
    having sum(change) <> 0
    on conflict (term) do update set documents = w.documents + excluded.documents;
  delete from holdfast_search_word where term = any(removed) and documents = 0;
  delete from holdfast_search_document
    where key = any(array(
      select key from holdfast_search_document
      where shard = in_shard and body = '' and version < horizon
      order by version limit 500
    ));
  update holdfast_search_shard
    set documents = totals.documents, length = totals.length, position = totals.position
    where id = in_shard;
  return newer;
end $apply$
;
