-- | The table of leases. `../routines/leases.sql` explains it.

create table if not exists holdfast_lease (
  name text collate "C" primary key,
  token bigint not null,
  attempt text,                         -- null: free, or shared
  holder text not null default '',
  until timestamptz not null,           -- end of the lease, of the turn, or of the last of several leases
  turn boolean not null default false,  -- free, and reserved for the attempt, which stood in line
  line text[] not null default '{}',
  holders jsonb,                        -- of a shared name: attempt to [token, end in ms, 'x' or 's', holder, capacity]
  told text,                            -- of a shared name: who has its turn, and until when
  told_until float8 not null default 0
) with (fillfactor = 50);               -- no index on what changes, so updates stay on their page
;
