-- | Ends the baseline. Every store has this digest, and nothing reads it.
insert into holdfast_format (format, digest) values (1, '17bd183088a3788d')
on conflict (is_only) do update set digest = excluded.digest
;
