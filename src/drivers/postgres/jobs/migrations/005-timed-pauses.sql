-- | Returns a JSON object with the time left of each scope that is in a timed pause, or null if none is. A key is `pause:` and the
-- | scope. As a function it keeps its plan behind a pooler, where a subquery would be planned with every exchange.
create or replace function holdfast_job_pauses(p_keys text[]) returns text
language plpgsql strict as $pauses$
declare
  v_now bigint := floor(extract(epoch from clock_timestamp()) * 1000)::bigint;
begin
  perform from holdfast_job_linger where scope = any(p_keys) and expires > v_now;
  if not found then return null; end if;
  return (select json_object_agg(substr(scope, 7), expires - v_now)::text from holdfast_job_linger where scope = any(p_keys) and expires > v_now);
end $pauses$;
;
