/**
 * Compares the copies of a broadcast table with the source's. A broadcast reaches the databases one after another, so only copies
 * that were read at the same version must be equal.
 */

import { StoreBusyError } from '../../../core/errors/errors.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import { readState } from '../broadcast/state.ts'
import { type Field, tupleSql } from '../database/literals.ts'
import type { Shard, Steps } from '../database/shard.ts'
import { query } from '../database/shard.ts'
import type { Selection } from '../resharding/rows/row-sql.ts'
import { checksum, isSameChecksum } from '../resharding/rows/row-steps.ts'
import { type DataFinding, Tally } from './finding.ts'
import {
  cursorOf,
  fieldsOf,
  labelSql,
  pagesOf,
  pause,
  read,
  type Scan,
  type Source,
} from './scan.ts'

/** A copy that stays behind for this long is not just catching up. */
const lagMaxMs = 5_000
const retryGapMs = 10

interface Comparison extends Scan {
  readonly shards: readonly [source: Shard, copy: Shard]
  readonly primaryKey: readonly Field[]
  /** Set once the copy has stayed behind at this version. */
  stuckAt?: number
}

interface Versioned<Result> {
  readonly version: number
  readonly result: Result
}

function* withVersion<Result>(shard: Shard, steps: Steps<Result>): Steps<Versioned<Result>> {
  return { version: (yield* readState(shard))?.version ?? -1, result: yield* steps }
}

const readBoth = <Result>(comparison: Comparison, stepsFor: (shard: Shard) => Steps<Result>) => {
  const [source, copy] = comparison.shards.map((shard) =>
    read(comparison, shard, withVersion(shard, stepsFor(shard))),
  )
  return Promise.all([source, copy]) as Promise<[Versioned<Result>, Versioned<Result>]>
}

/** @returns the label and the literals of each row, by the literals of its primary key. */
function* readRows(
  { dialect }: Shard,
  { table, fields, where }: Selection,
  primaryKey: readonly Field[],
): Steps<Map<string, readonly [string, string]>> {
  const label = labelSql(
    dialect,
    primaryKey.map(({ name }) => dialect.quote(name)),
  )
  const rows = yield* query(
    `SELECT ${tupleSql(dialect, primaryKey)} AS id, ${label} AS label, ${tupleSql(dialect, fields)} AS tuple FROM ${table} WHERE ${where}`,
  )
  return new Map(rows.map(({ id, label, tuple }) => [textOf(id), [textOf(label), textOf(tuple)]]))
}

/** @returns the labels of the rows that differ. */
async function compareRows(comparison: Comparison, page: Selection): Promise<string[]> {
  const { set, shards, primaryKey } = comparison
  const { clock } = set.node.runtime
  const startMs = clock.monotonicMs()
  let suspects: Map<string, string> | undefined
  let behind = { version: Number.NaN, sinceMs: startMs }
  for (; ; await pause(comparison, retryGapMs)) {
    const [source, copy] = await readBoth(comparison, (shard) => readRows(shard, page, primaryKey))
    const all = [...source.result, ...copy.result].map(([id, [label]]) => [id, label] as const)
    // A row that was equal at any time is cleared.
    suspects = new Map(
      [...(suspects ?? all)].filter(
        ([id]) => source.result.get(id)?.[1] !== copy.result.get(id)?.[1],
      ),
    )
    const nowMs = clock.monotonicMs()
    if (copy.version !== behind.version) behind = { version: copy.version, sinceMs: nowMs }
    if (nowMs - behind.sinceMs >= lagMaxMs) comparison.stuckAt = copy.version
    if (suspects.size === 0 || [source.version, comparison.stuckAt].includes(copy.version))
      return [...suspects.values()]
    if (nowMs - startMs > set.timeoutMs + lagMaxMs)
      throw new StoreBusyError(
        `broadcasts kept changing ${page.table} while verify() compared "${shards[1].name}" with "${shards[0].name}"; try again when there are fewer`,
      )
  }
}

const storedFields = ({ catalog }: Source, table: string): Field[] =>
  (catalog.get(table) ?? []).filter(({ isGenerated }) => !isGenerated)

export async function compareCopies(
  scan: Scan,
  source: Source,
  copy: Source,
  table: string,
): Promise<DataFinding[]> {
  const shards = [source.shard, copy.shard] as const
  const databases = shards.map(({ name }) => name)
  const finding = { kind: 'unequal-copies', table, databases } as const
  const [own, other] = databases
  const shapeIn = (one: Source) =>
    String(
      storedFields(one, table)
        .map(({ name, type }) => `${name} ${type}`)
        .sort(),
    )
  if (shapeIn(source) !== shapeIn(copy)) {
    const problem = `the broadcast table ${table} has other columns in "${other}" than in "${own}", so its rows were not compared`
    return [
      {
        ...finding,
        count: 0,
        examples: [],
        problem,
        remedy: 'Complete the migration that changes it',
      },
    ]
  }
  const fields = storedFields(source, table)
  const primary = source.indexes.get(table)?.find(({ isPrimary }) => isPrimary)
  const keyFields = fieldsOf(
    source,
    table,
    primary?.elements.map(({ column, prefix }) => column ?? prefix?.column) ?? [],
  )
  const comparison: Comparison = {
    ...scan,
    shards,
    primaryKey: keyFields.length > 0 ? keyFields : fields,
  }
  const cursor = cursorOf(scan, source, table, table)
  const whole = { table: source.shard.dialect.quote(table), fields, where: '1 = 1' }
  const tally = new Tally()
  for await (const range of pagesOf(scan, source.shard, whole, cursor)) {
    const sums = await readBoth(comparison, ({ dialect }) => checksum(dialect, range))
    if (isSameChecksum(sums[0].result, sums[1].result)) continue
    // The copy can have far more rows in this range than the source.
    for await (const page of pagesOf(scan, copy.shard, range, cursor))
      for (const label of await compareRows(comparison, page)) tally.add(label)
  }
  return tally.findings(
    comparison.stuckAt === undefined
      ? {
          ...finding,
          problem: `rows of the broadcast table ${table} differ between "${own}" and "${other}", or are in only one of them`,
          remedy:
            'Make the copies equal with each(), and write to the table only through pool() or broadcast()',
        }
      : {
          ...finding,
          problem: `"${other}" lacks broadcasts that "${own}" has committed, so rows of ${table} differ`,
          remedy:
            'Start a process, which completes the copies, or remove the cause that a started one reports',
        },
  )
}
