/**
 * Finds the ready rows of a job name or queue without passing the index entries of those that were taken long ago.
 *
 * A position describes one snapshot, and stays true afterwards:
 *
 * - `ranges` cover the rows that were ready, with one range of sequence numbers for each group and priority.
 * - A row that becomes ready later has a due time of at least `ready`, because every write either keeps the due time or sets
 *   it from the clock. So an index on the due time finds late commits, retries and the writes of other releases.
 * - The exception are the rows of `writers`, which were open. When one of them ends, the search goes back to its start.
 */

export interface LocateFunctionSpec {
  readonly name: string
  /** The parameter that names the job or queue. */
  readonly owner: string
  /** A SQL expression. A position is invalid once this value has changed. */
  readonly epoch: string
  /** An expression: ranges that cover all ready rows. */
  readonly allRanges: string
  /** Selects the lowest ready sequence number within the range `r`. */
  readonly firstInRange: string
  /** Selects group, priority and sequence number of the ready rows that are due since `v_ready`. */
  readonly arrivals: string
  /**
   * Lower bounds of due times. Each function selects the earliest due time between two times. For `ready`, it covers the rows
   * that keep their due time when they become ready.
   */
  readonly floors: Readonly<Record<string, (fromMs: string, toMs: string) => string>>
}

/** With more ranges than this, a position has none until it expires, and takes start at the front of each group. */
export const rangesMax = 100
/** With this many newly ready rows, as after a bulk insert, the ranges are recomputed from the front. */
const arrivalsMax = 10_000

/** The rows `r` of a JSON array of ranges. */
export const rangesIn = (ranges: string): string =>
  `jsonb_to_recordset(${ranges}) as r (grp text collate "C", priority int, low bigint, high bigint)`

export const openRange = (group: string, priority: string, low: string): string =>
  `jsonb_build_object('grp', ${group}, 'priority', ${priority}, 'low', ${low}, 'high', ${Number.MAX_SAFE_INTEGER})`

const hasEnded = 'txid_visible_in_snapshot(key::bigint, txid_current_snapshot())'

/** The function returns the new position, or null if the clock was set back. It is stable, so all its queries share a snapshot. */
export function buildLocateFunction(spec: LocateFunctionSpec): string {
  const eachFloor = (text: (name: string) => string): string =>
    Object.keys(spec.floors).map(text).join('')
  const advance = (name: string): string => `
  v_${name} := least(coalesce((v_old ->> '${name}')::bigint, 0), v_rewound);
  v_floor := null;
  if v_${name} < v_settled then v_floor := ${spec.floors[name]?.(`v_${name}`, 'v_settled')}; end if;
  v_new := v_new || jsonb_build_object('${name}', least(v_floor, v_settled));`
  return `
create or replace function ${spec.name}(${spec.owner}, p_scan jsonb) returns jsonb
language plpgsql stable as $locate$
declare
  v_settled bigint := p_scan ->> 'settledMs';
  v_old jsonb := p_scan -> 'position';
  v_new jsonb := jsonb_build_object('epoch', concat(extract(epoch from pg_postmaster_start_time()), ' ', ${spec.epoch}));
  v_ranges jsonb;
  v_arrived bigint;
  v_rewound bigint;
  v_floor bigint;${eachFloor((name) => `\n  v_${name} bigint;`)}
begin
  if greatest(v_settled, (v_old ->> 'ready')::bigint) > extract(epoch from clock_timestamp()) * 1000 then return null; end if;
  if v_old -> 'epoch' is distinct from v_new -> 'epoch' then v_old := null; end if;
  if v_old -> 'writers' <> '{}' then
    select min(value::bigint) into v_rewound from jsonb_each_text(v_old -> 'writers') where ${hasEnded};
  end if;
  if p_scan -> 'writers' <> '{}' then
    select v_new || jsonb_build_object('writers', coalesce(jsonb_object_agg(key, value), '{}')) into v_new
    from jsonb_each(p_scan -> 'writers') where not ${hasEnded};
  end if;${eachFloor(advance)}
  if v_old -> 'ranges' is not null then
    select coalesce(jsonb_agg(one), '[]'), sum(size) into v_ranges, v_arrived from (
      select jsonb_build_object('grp', grp, 'priority', priority, 'low', min(low), 'high', max(high)) as one, count(*) as size from (
        select r.grp, r.priority, head.low, r.high from ${rangesIn("v_old -> 'ranges'")}, lateral (${spec.firstInRange} limit 1) head (low)
        union all select grp, priority, seq, seq from (${spec.arrivals} limit ${arrivalsMax}) arrived (grp, priority, seq)
      ) ready group by grp, priority) merged;
  end if;
  if v_old is null or v_arrived >= ${arrivalsMax} then v_ranges := ${spec.allRanges}; end if;
  return case when jsonb_array_length(v_ranges) <= ${rangesMax} then v_new || jsonb_build_object('ranges', v_ranges) else v_new end;
end $locate$;
`
}
