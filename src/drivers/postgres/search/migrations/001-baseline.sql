-- | The tables of search, created when the first index is opened.
-- |
-- | A GIN index over arrays of terms finds the matches, and each term starts with the id of its shard. `ts_rank`
-- | ignores how rare a word is, so the counts for BM25 are kept here.

create table if not exists holdfast_search_index (name text primary key, layout text not null);
create table if not exists holdfast_search_shard (
  id text collate "C" primary key, name text not null, shard int not null, copy int not null,
  documents bigint not null default 0, length bigint not null default 0, position bigint not null default 0,
  checkpoints jsonb not null default '{}', unique (name, shard, copy)
) with (fillfactor = 50);
create table if not exists holdfast_search_word (
  term text collate "C" primary key, documents bigint not null
) with (fillfactor = 70);
create table if not exists holdfast_search_document (
  position bigint not null, version bigint not null, length int not null,
  shard text collate "C" not null, id text collate "C" not null,
  key text collate "C" primary key, -- shard and id in one, so that no plan can take another index for it
  repeats jsonb not null, fields jsonb not null, terms text[] collate "C" not null,
  body text collate "C" not null, words text not null, unique (shard, position)
);
create index if not exists holdfast_search_terms on holdfast_search_document using gin (terms)
  with (gin_pending_list_limit = 64); -- every query reads the whole pending list
create index if not exists holdfast_search_tombstones on holdfast_search_document (shard, version) where body = '';
;
