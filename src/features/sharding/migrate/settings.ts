/** A database that repeats a statement from the journal needs the settings under which it ran, such as foreign keys that were off. */
import { applySettings, carriedNames, readSettings, type Settings } from '../sql/pool/settings.ts'
import type { SqlDialect } from '../sql/syntax/tokens.ts'
import type { ConnectedShard } from './connections.ts'
import type { Step } from './journal.ts'

/** These do not change what a statement writes, and some cannot be set inside a transaction. */
const isRelevant = (name: string): boolean =>
  !/^(autocommit$|constraints$|tx_|(default_)?transaction_|\w+_timeout$)/.test(name)

const engineOfShard = ({ dialect }: ConnectedShard): SqlDialect => dialect.name as SqlDialect

export function journalSettings(settings: Settings): Step['settings'] {
  const relevant = [...settings].filter(([name]) => isRelevant(name))
  return relevant.length > 0 ? relevant : undefined
}

/** @param assigned the names in the SET statements of a migration. */
export async function readJournalSettings(
  shard: ConnectedShard,
  assigned: readonly string[],
): Promise<Step['settings']> {
  const engine = engineOfShard(shard)
  const names = [...new Set(assigned.flatMap((name) => carriedNames(engine, name) ?? []))].filter(
    isRelevant,
  )
  if (names.length === 0) return undefined
  const values = await shard.use((tx) => readSettings(engine, tx, names), { isAutocommit: false })
  // Postgres has no value for a form such as RESET ALL.
  return [...values].filter(([, value]) => engine === 'mysql' || !value.startsWith('NULL'))
}

/** @returns a function that restores the settings. */
export async function useSettings(
  shard: ConnectedShard,
  settings: Settings,
): Promise<() => Promise<unknown>> {
  const options = { isAutocommit: false }
  const restore = await shard.use(
    (tx) => applySettings(engineOfShard(shard), tx, settings),
    options,
  )
  return () => shard.use(restore, options)
}

/** After a failure, close the connection. */
export async function withStepSettings(
  shard: ConnectedShard,
  { settings = [] }: Step,
  send: () => Promise<unknown>,
): Promise<void> {
  // A literal lacks the collation of a user variable, so one that has the value already stays as it is.
  const present = new Map(
    await readJournalSettings(
      shard,
      settings.map(([name]) => name),
    ),
  )
  const differing = [...new Map(settings)].filter(([name, value]) => present.get(name) !== value)
  const restore = await useSettings(shard, new Map(differing))
  await send()
  await restore()
}
