/**
 * Hands over the pending messages of an outbox when buckets leave its database. A later message of a key is written at the
 * target and must not overtake them, so the switch waits for the source's relay. Messages that it does not send in time are
 * copied to the target's outbox, in order and with the same ids, and may then be sent from both.
 */

import { textOf } from '../../../../core/sql/join/runner.ts'
import { tupleSql } from '../../database/literals.ts'
import type { Shard, Steps } from '../../database/shard.ts'
import { query } from '../../database/shard.ts'
import { Walk } from '../rows/chunks.ts'
import type { Selection } from '../rows/row-sql.ts'
import { insertTuples } from '../rows/row-steps.ts'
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
  stalledAt?: bigint
  /** Numbers of copied messages, which the target's relay may have sent and deleted since. */
  readonly copied: Set<string>
}

const rememberedMax = 100_000
const name = [bytes('outbox'), bytes('target'), bytes('id')]
const fields = [...name, text('message'), integer('at')]
const waiting = 'reason IS NULL'

/** The numbers of the first and the last pending message. */
async function readBounds(source: Shard): Promise<{ oldest: bigint; newest: bigint } | undefined> {
  const select = `SELECT min(seq) AS oldest, max(seq) AS newest FROM holdfast_outbox WHERE ${waiting}`
  const [{ oldest, newest } = {}] = (await source.run(source.sql(select))).rows
  if (oldest === null) return undefined
  return { oldest: BigInt(String(oldest)), newest: BigInt(String(newest)) }
}

/** Waits for the messages that are pending now. @returns the number of the last one, unless the relay has sent them all. */
async function waitForRelay(
  copy: OutboxCopy,
  progress: OutboxProgress,
): Promise<bigint | undefined> {
  let bounds = await readBounds(copy.source)
  const last = bounds?.newest ?? 0n
  while (bounds !== undefined && bounds.oldest <= last) {
    if (bounds.oldest === progress.stalledAt) return last
    const hasTimeLeft = await copy.wait()
    if (!hasTimeLeft) {
      progress.stalledAt = bounds.oldest
      return last
    }
    bounds = await readBounds(copy.source)
  }
  return undefined
}

export async function handOverOutbox(copy: OutboxCopy, progress: OutboxProgress): Promise<void> {
  const { source, target } = copy
  const { dialect } = source
  const last = await waitForRelay(copy, progress)
  if (last === undefined) return
  const whole = {
    table: qualifyTable(source, 'holdfast_outbox'),
    fields,
    where: `${waiting} AND seq <= ${last}`,
  }
  const walk = new Walk(dialect, whole, [integer('seq')])
  function* next() {
    const { table, where } = yield* walk.next()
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
    WHERE id IN (${rows.map(({ id }) => id)})`)
  const present = new Set(existing.map((row) => textOf(row.name)))
  const missing = rows.filter((row) => !present.has(row.name)).map((row) => row.text)
  yield* insertTuples(dialect, into, missing)
}
