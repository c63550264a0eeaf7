/**
 * The statements for consumer groups in SQLite: partition ownership and checkpoints. Times are on the machine's monotonic
 * clock, and members and claims of another boot count as expired.
 *
 * In most statements ?1 is the log and ?2 the name of the group. A claim is the row of one partition in one group. Its
 * epoch grows with each claim and release, which fences the commits of an earlier owner.
 */
import type { SqlStatement } from '../../../core/runtime/sql.ts'
import type { HeartbeatRequest, PartitionClaim } from '../../shared/logs/log-engine.ts'
import type { ClockReading } from '../due-clock.ts'

const GROUP = '(SELECT id FROM holdfast_log_group WHERE log = ?1 AND name = ?2)'

const CREATE_GROUP = `
  INSERT INTO holdfast_log_group (log, name) VALUES (?1, ?2) ON CONFLICT (log, name) DO NOTHING`

/** ?3 is 1 if a new group starts at the end of the log, or at the positions that ?4 lists. */
const CREATE_CLAIMS = `
  WITH RECURSIVE series (partition) AS (
    SELECT 0 UNION ALL SELECT partition + 1 FROM series
    WHERE partition + 1 < (SELECT partitions FROM holdfast_log WHERE id = ?1))
  INSERT INTO holdfast_log_claim (group_id, partition, position)
  SELECT ${GROUP}, s.partition, CASE WHEN ?3 = 1 THEN coalesce(json_extract(?4, '$[' || s.partition || ']'), (
    SELECT p.last FROM holdfast_log_partition p WHERE p.log = ?1 AND p.partition = s.partition), 0) END
  FROM series s WHERE NOT EXISTS (SELECT 1 FROM holdfast_log_claim WHERE group_id = ${GROUP})`

const DELETE_EXPIRED_MEMBERS = `
  DELETE FROM holdfast_log_member
  WHERE group_id = ${GROUP} AND (boot <> ?3 OR until_ms <= ?4) AND name <> ?5`

const RENEW_MEMBER = `
  INSERT INTO holdfast_log_member (group_id, name, boot, until_ms) VALUES (${GROUP}, ?3, ?4, ?5)
  ON CONFLICT (group_id, name) DO UPDATE SET boot = excluded.boot, until_ms = excluded.until_ms`

/** Matches the claims in a list of `[number, epoch]` whose epoch is still current. */
const isClaimIn = (list: string): string =>
  `(partition, epoch) IN (SELECT value ->> 0, value ->> 1 FROM json_each(${list}))`

const RENEW_CLAIMS = `
  UPDATE holdfast_log_claim SET boot = ?3, until_ms = ?4
  WHERE group_id = ${GROUP} AND ${isClaimIn('?5')} RETURNING partition`

/** How many partitions member ?3 should own. The remainder goes to the first members by name. */
const SHARE = `(
  SELECT l.partitions / m.members + (m.rank < l.partitions % m.members)
  FROM holdfast_log l CROSS JOIN (
    SELECT count(*) AS members, count(*) FILTER (WHERE name < ?3) AS rank
    FROM holdfast_log_member WHERE group_id = ${GROUP}) m
  WHERE l.id = ?1)`

/**
 * Claims expired partitions, and those that the member no longer knows it has, up to its share. ?3 to ?8: member, boot,
 * now, the claims that it keeps, all claims that it holds, the end of the new claims.
 */
const CLAIM_PARTITIONS = `
  UPDATE holdfast_log_claim SET epoch = epoch + 1, member = ?3, boot = ?4, until_ms = ?8
  WHERE group_id = ${GROUP} AND partition IN (
    SELECT partition FROM holdfast_log_claim
    WHERE group_id = ${GROUP} AND (boot <> ?4 OR until_ms <= ?5 OR member = ?3) AND NOT ${isClaimIn('?7')}
    ORDER BY partition LIMIT max(0, ${SHARE} - (
      SELECT count(*) FROM holdfast_log_claim WHERE group_id = ${GROUP} AND ${isClaimIn('?6')})))
  RETURNING partition, epoch, position`

const COMMIT = `
  UPDATE holdfast_log_claim SET position = max(coalesce(position, 0), ?5)
  WHERE group_id = ${GROUP} AND partition = ?3 AND epoch = ?4`

const RELEASE = `
  UPDATE holdfast_log_claim SET epoch = epoch + 1, member = NULL, until_ms = 0
  WHERE group_id = ${GROUP} AND ${isClaimIn('?3')}`

const LEAVE = `DELETE FROM holdfast_log_member WHERE group_id = ${GROUP} AND name = ?3`

/** Numbers have no gaps, so nothing is counted. */
const STATS = `
  WITH behind AS (
    SELECT p.partition, p.last, (
      SELECT min(e.number) FROM holdfast_log_entry e
      WHERE e.log = p.log AND e.partition = p.partition AND e.number > coalesce((
        SELECT c.position FROM holdfast_log_claim c
        WHERE c.group_id = ${GROUP} AND c.partition = p.partition), 0)) AS first
    FROM holdfast_log_partition p WHERE p.log = ?1)
  SELECT coalesce(sum(b.last - b.first + 1), 0) AS waiting, min(e.appended_ms) AS oldest_ms,
    (SELECT count(*) FROM holdfast_log_member
      WHERE group_id = ${GROUP} AND boot = ?3 AND until_ms > ?4) AS members
  FROM behind b CROSS JOIN holdfast_log_entry e
    ON e.log = ?1 AND e.partition = b.partition AND e.number = b.first`

/** A row of `holdfast_log_group` under the negated log id says that the group of that name is a holder. */
export const holderClaims = `holdfast_log_group h
  CROSS JOIN holdfast_log_group g ON h.log = -?1 AND g.log = ?1 AND g.name = h.name
  CROSS JOIN holdfast_log_claim c ON c.group_id = g.id`

export const holderCheckpointsSql: string = `SELECT g.name, c.partition, c.position FROM ${holderClaims}`

const DELETE_GROUP = 'DELETE FROM holdfast_log_group WHERE log = ?1 AND name = ?2'

export function holderStatement(log: number, group: string, isHolder: boolean): SqlStatement {
  return { sql: isHolder ? CREATE_GROUP : DELETE_GROUP, parameters: [-log, group] }
}

export function deleteGroupStatements(log: number, group: string): readonly SqlStatement[] {
  const deletions = [
    `DELETE FROM holdfast_log_claim WHERE group_id = ${GROUP}`,
    `DELETE FROM holdfast_log_member WHERE group_id = ${GROUP}`,
    DELETE_GROUP,
  ]
  return [
    ...deletions.map((sql) => ({ sql, parameters: [log, group] })),
    holderStatement(log, group, false),
  ]
}

const encodeClaims = (claims: readonly PartitionClaim[]): string =>
  JSON.stringify(claims.map(({ number, epoch }) => [number, epoch]))

/** The last three results are the kept partitions, the newly claimed ones, and the member's share. */
export function heartbeatStatements(
  log: number,
  group: string,
  { member, ttlMs, begin, starts = [], keeps, ends }: HeartbeatRequest,
  { monotonicMs, bootId }: ClockReading,
): readonly SqlStatement[] {
  const key = [log, group]
  const untilMs = monotonicMs + ttlMs
  const kept = encodeClaims(keeps)
  const all = encodeClaims([...keeps, ...ends])
  return [
    { sql: CREATE_GROUP, parameters: key },
    {
      sql: CREATE_CLAIMS,
      parameters: [...key, begin === 'newest' ? 1 : 0, JSON.stringify(starts.map(Number))],
    },
    { sql: DELETE_EXPIRED_MEMBERS, parameters: [...key, bootId, monotonicMs, member] },
    { sql: RENEW_MEMBER, parameters: [...key, member, bootId, untilMs] },
    { sql: RENEW_CLAIMS, parameters: [...key, bootId, untilMs, kept] },
    {
      sql: CLAIM_PARTITIONS,
      parameters: [...key, member, bootId, monotonicMs, kept, all, untilMs],
    },
    { sql: `SELECT ${SHARE} AS share`, parameters: [...key, member] },
  ]
}

/** Changes one row, or none if the epoch is stale. */
export function commitStatement(
  log: number,
  group: string,
  { number, epoch }: PartitionClaim,
  position: number,
): SqlStatement {
  return { sql: COMMIT, parameters: [log, group, number, epoch, position] }
}

export function releaseStatement(
  log: number,
  group: string,
  claims: readonly PartitionClaim[],
): SqlStatement {
  return { sql: RELEASE, parameters: [log, group, encodeClaims(claims)] }
}

export function leaveStatement(log: number, group: string, member: string): SqlStatement {
  return { sql: LEAVE, parameters: [log, group, member] }
}

export function statsStatement(
  log: number,
  group: string,
  { monotonicMs, bootId }: ClockReading,
): SqlStatement {
  return { sql: STATS, parameters: [log, group, bootId, monotonicMs] }
}
