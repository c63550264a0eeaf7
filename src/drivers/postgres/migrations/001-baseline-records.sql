-- | The tables of records. `../routines/records.sql` explains them.

create table if not exists holdfast_record (
  space text collate "C" not null,
  key text collate "C" not null,
  version bigint not null,
  value text,
  due timestamptz,
  expires timestamptz,
  primary key (space, key)
) with (fillfactor = 70);
create index if not exists holdfast_record_due on holdfast_record (space, due) where due is not null;
create index if not exists holdfast_record_expires on holdfast_record (expires)
  where expires is not null;

create table if not exists holdfast_record_addition (
  space text collate "C" not null,
  key text collate "C" not null,
  id text collate "C" not null,
  answer text not null,
  forget timestamptz not null,
  primary key (space, key, id)
);
create index if not exists holdfast_record_addition_forget on holdfast_record_addition (forget);
;
