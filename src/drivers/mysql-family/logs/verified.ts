/**
 * Procedures that check, in the same round trip as their work, that the server still has the history this process has seen.
 *
 * A failover or a restore can remove the last entries of a log, and new entries then reuse their numbers. A group that kept
 * its position would skip those. Each call therefore passes a watermark: the latest entry that the process knows of. Appends
 * to a log are serialized, so a server that has that entry has all earlier ones.
 */
import {
  attemptText,
  type Definition,
  innerProcedure,
  longText,
  signalReset,
  varchar,
} from '../procedure.ts'

/**
 * A watermark entry that retention has deleted does not count as a reset, because `newest` still covers its number. With `if
 * exists`, the query would take shared locks, and readers would wait for writers.
 */
const check = `declare matches int;
  select count(*) into matches from holdfast_log l
    join holdfast_log_partition p on p.log = l.id and p.part = in_part and p.newest >= in_seq
    left join holdfast_log_entry e on e.log = l.id and e.part = in_part and e.seq = in_seq
    where l.id = in_log and l.name = in_name and coalesce(e.appended, in_appended) = in_appended;
  if matches = 0 then
    ${signalReset}
  end if;`

/** Selects the next watermark, for a caller that gets a position without its entry. */
const latest = `select e.part, e.seq, e.appended from holdfast_log_partition p
    straight_join holdfast_log_entry e on e.log = p.log and e.part = p.part and e.seq = p.newest
    where p.log = in_log order by e.appended desc limit 1;`

const watermarkParameters = `in_log int, in_name ${varchar(310)}, in_part int, in_seq bigint, in_appended bigint`
const group = `in_group ${varchar(200)}`
const member = `in_member ${attemptText}`
const held = `in_held ${longText}`

function verifiedProcedure(name: string, parameters: readonly string[], after = ''): Definition {
  const values = ['in_log', ...parameters.map((parameter) => parameter.split(' ')[0])]
  return innerProcedure({
    name: `holdfast_log_${name}_verified`,
    parameters: [watermarkParameters, ...parameters].join(', '),
    body: `${check}
  call holdfast_log_${name}(${values.join(', ')});
  ${after}`,
  })
}

export const verifiedLogProcedures: readonly Definition[] = [
  innerProcedure({
    name: 'holdfast_log_latest_verified',
    parameters: watermarkParameters,
    body: `${check}\n  ${latest}`,
  }),
  verifiedProcedure('append', [`in_entries ${longText}`, `in_counts ${longText}`]),
  verifiedProcedure('read', [`in_questions ${longText}`]),
  verifiedProcedure('sweep', []),
  verifiedProcedure(
    'attend',
    [group, member, 'in_ttl_ms bigint', 'in_is_newest boolean', `in_keeps ${longText}`, held],
    latest,
  ),
  verifiedProcedure('commit', [group, held]),
  verifiedProcedure('release', [group, held]),
  verifiedProcedure('leave', [group, member]),
  verifiedProcedure('stats', [group]),
]
