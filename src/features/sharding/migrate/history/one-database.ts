/** `migrate(sql, { database })`: runs the DDL of a history in one new database. Its rows come with a resharding. */
import { errorMessage } from '../../../../core/errors/describe-error.ts'
import {
  InvalidArgumentError,
  OutcomeUnknownError,
  outcomeOf,
} from '../../../../core/errors/errors.ts'
import { ensureShardTables } from '../../database/ownership.ts'
import { findMap, getShard, type ShardSet } from '../../map/shard-map.ts'
import { abortable } from '../../reads/abortable.ts'
import type { TokenizedStatement } from '../../sql/syntax/tokens.ts'
import type { ParsedStatement } from '../../sql/syntax/tree.ts'
import {
  ask,
  type ConnectedShard,
  requireDefaultQuoting,
  typedError,
  withConnections,
  withSpareConnections,
} from '../connections.ts'
import { readRecord, type Step, stepsFor, writeRecord } from '../journal.ts'
import { sendStep } from '../recovery.ts'
import { expand } from '../statements.ts'
import { withoutTable } from './state.ts'
import { type HistoryDraft, planInHistory } from './statements.ts'

/** The default database has its own tables already. Another needs Holdfast's tables to note those that it must drop later. */
async function openHistory(set: ShardSet, shard: ConnectedShard): Promise<HistoryDraft['history']> {
  if (shard.name === set.defaultDatabase) return undefined
  const read = async () => {
    await ensureShardTables(set.node, getShard(set, shard.name))
    return { home: '', names: (await readRecord(shard, 'staged')) ?? [] }
  }
  return read().catch(withoutTable)
}

async function plan(draft: HistoryDraft, ddl: TokenizedStatement): Promise<Step[]> {
  const { set, home, history } = draft
  const steps = history && (await planInHistory(draft, history, ddl))
  if (steps === undefined)
    return (await expand(set, home, ddl)).filter(({ on }) => on !== 'default')
  await writeRecord(home, 'staged', draft.history?.names ?? [])
  return stepsFor(steps, home)
}

export async function createSchemaIn(
  set: ShardSet,
  name: string,
  statements: readonly {
    readonly source: TokenizedStatement
    readonly parsed?: ParsedStatement | undefined
  }[],
  signal: AbortSignal | undefined,
): Promise<void> {
  if ((await abortable(set, signal, () => findMap(set)))?.map.owners.includes(name))
    throw new InvalidArgumentError(
      `the database "${name}" holds buckets, so its schema must change with the others; leave out the option database`,
    )
  const one = { ...set, shards: new Map([[name, getShard(set, name)]]) }
  await withConnections(one, signal, async (members) => {
    const home = members[0] as ConnectedShard
    await requireDefaultQuoting(members)
    const history = await openHistory(withSpareConnections(one), home)
    const draft = { set, home, members, history }
    let hasApplied = false
    try {
      for (const { source, parsed } of statements) {
        if (parsed?.tree.kind === 'setting') await ask(home, parsed.text)
        for (const step of parsed?.tree.kind === 'ddl' ? await plan(draft, source) : []) {
          await sendStep(home, step, { isAtomic: false })
          hasApplied = true
        }
      }
    } catch (cause) {
      if (!hasApplied && outcomeOf(typedError(cause)) === 'invalid') throw cause
      throw new OutcomeUnknownError(
        `"${name}" may have a part of the schema (${errorMessage(cause)}); empty it, and begin again`,
        { cause },
      )
    }
  })
}
