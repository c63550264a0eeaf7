/**
 * Hands over the pending messages of an outbox when buckets leave its database. A later message of a key is written at the
 * target and must not overtake them, so the switch waits for the source's relay. Messages that it does not send in time are
 * copied to the target's outbox, in order and with the same ids, and may then be sent from both.
 */
import { textOf } from '../../../../core/sql/join/runner.ts'
import type { Shard, Steps } from '../../database/shard.ts'
import { escapeForCondition, type Selection, tupleSql } from '../rows/row-sql.ts'
import { insertTuples, nextChunk, startWalk } from '../rows/row-steps.ts'
import { query } from '../schema/engine.ts'
import { bytes, integer, qualifyTable, text } from './feature-tables.ts'

export interface OutboxCopy {
  readonly source: Shard
  readonly target: Shard
  /** Waits a moment for the relay. @returns `false` when the time for that is over. */
  wait(): Promise<boolean>
  throttle(): Promise<void>
}

/** What one move remembers of the source's outbox. */
export interface OutboxProgress {
  /** The oldest message when the relay last failed to send in time. While it is there, waiting is useless. */
  stalledAt?: string
  /** Numbers of copied messages, which the target's relay may have sent and deleted since. */
  readonly copied: Set<string>
}

const rememberedMax = 100_000
const name = [bytes('outbox'), bytes('target'), bytes('id')]
const fields = [...name, text('message'), integer('at')]
const waiting = 'reason IS NULL'

async function readBounds(
  source: Shard,
): Promise<readonly [oldest: string, newest: string] | undefined> {
  const select = `SELECT min(seq) AS oldest, max(seq) AS newest FROM holdfast_outbox WHERE ${waiting}`
  const [{ oldest, newest } = {}] = (await source.run(source.sql(select))).rows
  return oldest === null ? undefined : [String(oldest), String(newest)]
}

export async function handOverOutbox(copy: OutboxCopy, progress: OutboxProgress): Promise<void> {
  const { source, target } = copy
  const { dialect } = source
  let bounds = await readBounds(source)
  const last = BigInt(bounds?.[1] ?? 0)
  for (;;) {
    if (bounds === undefined || BigInt(bounds[0]) > last) return
    if (bounds[0] === progress.stalledAt || !(await copy.wait())) break
    bounds = await readBounds(source)
  }
  progress.stalledAt = bounds[0]
  const whole = {
    table: qualifyTable(source, 'holdfast_outbox'),
    fields,
    where: `${waiting} AND seq <= ${last}`,
  }
  const walk = startWalk(whole, [integer('seq')])
  function* next() {
    const { table, where } = yield* nextChunk(dialect, walk)
    const rows =
      yield* query(`SELECT seq, ${tupleSql(dialect, [bytes('id')])} AS own, ${tupleSql(dialect, name)} AS name,
      ${tupleSql(dialect, fields)} AS tuple FROM ${table} WHERE ${where} ORDER BY seq`)
    return rows.map((row) => ({
      seq: String(row.seq),
      id: textOf(row.own),
      name: textOf(row.name),
      text: textOf(row.tuple),
    }))
  }
  while (!walk.isDone) {
    const rows = (await source.read(next())).filter(({ seq }) => !progress.copied.has(seq))
    const into = { ...whole, table: qualifyTable(target, 'holdfast_outbox') }
    if (rows.length > 0) await target.write(insertMissing(target, into, rows))
    for (const { seq } of rows) if (progress.copied.size < rememberedMax) progress.copied.add(seq)
    if (!walk.isDone) await copy.throttle()
  }
}

function* insertMissing(
  { dialect }: Shard,
  into: Selection,
  rows: readonly { readonly id: string; readonly name: string; readonly text: string }[],
): Steps<void> {
  const existing = yield* query(`SELECT ${tupleSql(dialect, name)} AS name FROM ${into.table}
    WHERE id IN (${rows.map(({ id }) => escapeForCondition(dialect, id))})`)
  const present = new Set(existing.map((row) => textOf(row.name)))
  yield* insertTuples(
    dialect,
    into,
    rows.filter((row) => !present.has(row.name)),
  )
}
