/**
 * Runs a text of SQL as a series of changes. A change is one transaction in each database, or one statement that cannot run in a
 * transaction. The journal has each change before it takes effect anywhere, so any process can complete it.
 *
 * 1. `splitIntoParts` divides the text. Each part becomes one change.
 * 2. `whenUpToDate` takes the locks of all databases, and first completes any change that was interrupted.
 * 3. `applyPart` runs the part's statements in a draft, which collects their physical statements for the journal.
 *
 * The locks are released between parts, so several processes can run the same text at once. The journal counts the applied
 * parts under the text's key, and each process reads that count under the locks and skips what another has done.
 *
 * "The history" means the migrations that build empty databases, before their first start: see `history/state.ts`.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import { outcomeOf } from '../../../core/errors/errors.ts'
import { textHash } from '../../services/hashing/half-sip-hash.ts'
import { installGuardIn, warnUnguarded } from '../guard/install.ts'
import { findMap, type ShardSet } from '../map/shard-map.ts'
import { abortable } from '../reads/abortable.ts'
import { applySettings, noSettings, type Settings } from '../sql/pool/settings.ts'
import { unsupportedSql } from '../sql/refusal.ts'
import { loadLexer, parseStatement } from '../sql/syntax/parser.ts'
import type { TokenizedStatement } from '../sql/syntax/tokens.ts'
import type { ParsedStatement, Query, Write } from '../sql/syntax/tree.ts'
import { descendants } from '../sql/syntax/walk.ts'
import { rememberFindings, reportNewFindings } from './checks/findings.ts'
import {
  ask,
  type ConnectedShard,
  engineOf,
  requireDefaultQuoting,
  typedError,
  withConnections,
  withSpareConnections,
} from './connections.ts'
import { repairCopies, skipDiscardedVersion, waitForBroadcasts } from './copies/broadcast.ts'
import { executeData } from './data.ts'
import { useEach } from './ddl/context.ts'
import { type Draft, openDraft, openHistory, prepareCommit } from './draft.ts'
import { settleHistory } from './history/end.ts'
import { createSchemaIn } from './history/one-database.ts'
import { isBuilding } from './history/state.ts'
import { isDataVerb, sendToHistory } from './history/statements.ts'
import { type Change, readRecord, recordApplied } from './journal.ts'
import {
  catchUp,
  earlierChangeError,
  ensureJournal,
  exclusively,
  forgetPending,
  type JournalState,
  unfinishedError,
} from './recovery.ts'
import { readJournalSettings } from './settings.ts'
import {
  alteredCopies,
  applyInTransaction,
  applyStepByStep,
  isTransactional,
} from './statements.ts'
import type { ShardMigrationOptions } from './types.ts'

type Options = ShardMigrationOptions & {
  readonly settings?: Settings
  readonly mayBeginHistory?: boolean
}

interface Statement {
  readonly source: TokenizedStatement
  /** Absent if the parser does not understand it. */
  readonly parsed?: ParsedStatement | undefined
  /** Why it can run only in the history. */
  readonly refusal?: unknown
}

/** The statements of one change. */
interface Part {
  readonly isAtomic: boolean
  readonly statements: Statement[]
  /** Broadcast tables that the previous part has altered, and whose copies this one repairs. */
  readonly altered?: readonly string[]
}

function requireNoSetConfig({ tree }: ParsedStatement): void {
  if (descendants(tree).some((node) => node.kind === 'call' && node.name === 'set_config'))
    throw unsupportedSql(
      'set_config() would reach only one database',
      "Use SET in its place, or remove it if it is pg_dump's empty search_path",
    )
}

function readStatement(set: ShardSet, source: TokenizedStatement): Statement {
  const { tokens } = source
  const verb = tokens[0]?.key ?? ''
  let parsed: ParsedStatement | undefined
  try {
    parsed = parseStatement(source, engineOf(set))
    if (['show', 'other'].includes(parsed.tree.kind) || isSavepointOrRollback(parsed))
      throw unsupportedSql(
        `A migration cannot contain this ${verb.toUpperCase()} statement`,
        useEach,
      )
  } catch (refusal) {
    if (!isDataVerb(set, verb)) throw refusal
    return { source, refusal }
  }
  requireNoSetConfig(parsed)
  // Each database evaluates a SET by itself.
  const names = parsed.tree.kind === 'setting' ? parsed.tree.names : []
  const setsUserVariable = names.some((name) => /^@[^@]/.test(name))
  const isComputed = tokens.some(({ key }) => key === '(')
  if (!setsUserVariable || !isComputed) return { source, parsed }
  const refusal = unsupportedSql(
    'A variable that is set by a function or a query could differ between the databases',
    'Use a subquery in its place, or a constant',
  )
  return { source, parsed, refusal }
}

const isSavepointOrRollback = ({ tree }: ParsedStatement): boolean =>
  tree.kind === 'transaction' && tree.action !== 'begin' && tree.action !== 'commit'

const findRefusal = (parts: readonly Part[]): unknown =>
  parts.flatMap(({ statements }) => statements).find(({ refusal }) => refusal)?.refusal

/** Consecutive statements share a transaction, up to a COMMIT or to DDL that cannot run in one. */
async function splitIntoParts(set: ShardSet, text: string): Promise<Part[]> {
  const parts: Part[] = []
  let open: Part | undefined
  for (const source of (await loadLexer(engineOf(set))).tokenize(text)) {
    const statement = readStatement(set, source)
    const tree = statement.parsed?.tree
    if (tree?.kind === 'transaction') {
      if (tree.action === 'commit') open = undefined
    } else if (tree?.kind === 'ddl' && !isTransactional(set, source)) {
      open = undefined
      parts.push({ isAtomic: false, statements: [statement] })
      const altered = alteredCopies(set, source)
      if (altered.length > 0) parts.push({ isAtomic: true, statements: [], altered })
    } else if (open) {
      open.statements.push(statement)
    } else {
      open = { isAtomic: true, statements: [statement] }
      parts.push(open)
    }
  }
  return parts
}

/** @param assigned the names of all settings that the migration changes. */
async function applyPart(
  draft: Draft,
  { isAtomic, statements, altered }: Part,
  file: Change['file'],
  assigned: readonly string[],
): Promise<Change> {
  draft.settings = await readJournalSettings(draft.home, assigned)
  const history = openHistory(draft)
  const refusal = findRefusal([{ isAtomic, statements }])
  if (refusal && !history) throw refusal
  if (!isAtomic) return applyStepByStep(draft, (statements[0] as Statement).source, file)
  if (statements.some(({ parsed }) => parsed?.tree.kind === 'ddl')) await waitForBroadcasts(draft)
  if (altered && !history) await repairCopies(draft, altered)
  for (const { source, parsed } of statements) {
    const request = { text: (parsed ?? source).text, values: [] }
    if (parsed === undefined) {
      await sendToHistory(draft, request)
    } else if (parsed.tree.kind === 'ddl') {
      await applyInTransaction(draft, source)
    } else if (parsed.tree.kind === 'setting') {
      // SET CONSTRAINTS has no value that could be read, and ends with the transaction.
      const isStep = source.tokens[1]?.key === 'constraints'
      for (const shard of draft.members) {
        const send = isStep ? draft.sender(shard) : shard.send
        await send(request)
      }
      draft.settings = await readJournalSettings(draft.home, assigned)
    } else {
      await executeData(draft, parsed as ParsedStatement<Query | Write>, request)
    }
  }
  return prepareCommit(draft, file)
}

/** Later parts need the settings of a part that was applied earlier. */
async function skipPart(
  shards: readonly ConnectedShard[],
  { statements }: Part,
): Promise<undefined> {
  for (const { parsed } of statements)
    if (parsed?.tree.kind === 'setting') for (const shard of shards) await ask(shard, parsed.text)
}

/** How many parts of this text are applied. An interrupted part does not count, although some databases may have it. */
async function countApplied({ unfinished, members }: JournalState, key: string): Promise<number> {
  if (unfinished?.file?.key === key) return unfinished.file.parts - 1
  const counts = await Promise.all(members.map((shard) => readRecord(shard, `file ${key}`)))
  return Math.max(...counts.map((count) => count ?? 0))
}

/** Runs the work under the locks, once no database lacks a change. */
export async function whenUpToDate<Result>(
  set: ShardSet,
  shards: readonly ConnectedShard[],
  { isAtomic, key }: { readonly isAtomic: boolean; readonly key?: string },
  work: (state: JournalState) => Promise<Result>,
): Promise<Result> {
  for (;;) {
    const { state, results } = await exclusively(set, shards, isAtomic, async (state) => ({
      state,
      results: state.missing ? [] : [await work(state)],
    }))
    if (!state.missing) return results[0] as Result
    const isOwn = key !== undefined && state.unfinished?.file?.key === key
    await catchUp(set, shards).catch((error: unknown) =>
      Promise.reject(isOwn ? unfinishedError(error) : earlierChangeError(error)),
    )
    await forgetPending(shards, state.unfinished)
  }
}

/** Records the interrupted change as an empty one. The text's count goes back, so that its part can run again. */
async function discard({ unfinished, members }: JournalState): Promise<void> {
  if (unfinished === undefined) return
  const file = unfinished.file && { ...unfinished.file, parts: unfinished.file.parts - 1 }
  const shards = members.filter(({ name }) => unfinished.databases.includes(name))
  for (const shard of shards) await recordApplied(shard, { ...unfinished, steps: [], file })
  await skipDiscardedVersion(shards, unfinished.position)
  await forgetPending(shards, unfinished)
}

/** @returns `false` if the id had been applied everywhere, which each deploy finds for all its old migrations. */
async function applyParts(
  set: ShardSet,
  shards: readonly ConnectedShard[],
  parts: readonly Part[],
  key: string,
  { id, settings = noSettings, mayBeginHistory }: Options,
): Promise<boolean> {
  const trees = parts.flatMap(({ statements }) =>
    statements.flatMap(({ parsed }) => parsed?.tree ?? []),
  )
  const assigned = [
    ...settings.keys(),
    ...trees.flatMap((tree) => (tree.kind === 'setting' ? tree.names : [])),
  ]
  const { applied, isSettled } = await exclusively(set, shards, true, async (state) => ({
    applied: await countApplied(state, key),
    isSettled: !state.missing && !state.unfinished,
  }))
  const isComplete = isSettled && applied > 0 && applied >= parts.length
  if (id !== undefined && isComplete) return false
  // A text without an id can run again. Its count keeps growing, so that concurrent callers agree on what is done.
  const first = id !== undefined ? 0 : applied - (applied % parts.length)
  const refusal = findRefusal(id === undefined ? parts : parts.slice(applied))
  if (refusal && !(await isBuilding(set, true))) throw refusal
  // Even an empty text completes an interrupted migration, and checks the options against the shard map.
  if (parts.length === 0)
    await whenUpToDate(set, shards, { isAtomic: true }, (state) => openDraft(set, state))
  for (const [at, part] of parts.entries()) {
    const file = { key, parts: first + at + 1 }
    const hasDdl = part.statements.some(({ parsed }) => parsed?.tree.kind === 'ddl')
    if (hasDdl && file.parts > applied) await rememberFindings(set)
    async function applyOnce(state: JournalState): Promise<Change | undefined> {
      const appliedNow = await countApplied(state, key)
      if (appliedNow >= file.parts) return skipPart(shards, part)
      const draft = await openDraft(set, state, mayBeginHistory)
      return applyPart(draft, part, file, assigned)
    }
    const applying = whenUpToDate(set, shards, { ...part, key }, applyOnce)
    const change = await applying.catch((error: unknown) => {
      // After the first part, no failure may claim that nothing was applied.
      throw at > 0 && outcomeOf(typedError(error)) !== 'unknown' ? unfinishedError(error) : error
    })
    await forgetPending(shards, change)
    // On MySQL the triggers that record broadcast tables name their columns, and the next part needs them.
    const tokens = part.isAtomic ? [] : (part.statements[0]?.source.tokens ?? [])
    const namesBroadcastTable = tokens.some(({ value }) => set.broadcast.includes(value))
    const isLast = at === parts.length - 1
    if (namesBroadcastTable && !isLast) await refreshGuard(set)
  }
  return true
}

/** Guards the tables that a migration has created. Before the first start, that start does. */
export async function refreshGuard(set: ShardSet): Promise<void> {
  for (const shard of withSpareConnections(set).shards.values()) {
    await findMap(set)
      .then((stored) => stored && installGuardIn(set, stored.map, shard))
      .catch((error: unknown) =>
        warnUnguarded(set, shard, errorMessage(error), 'the next start installs it'),
      )
  }
}

export async function withMigrationConnections<Result>(
  set: ShardSet,
  {
    signal,
    settings = noSettings,
  }: { readonly signal?: AbortSignal | undefined; readonly settings?: Settings },
  work: (shards: readonly ConnectedShard[]) => Promise<Result>,
): Promise<Result> {
  await abortable(set, signal, () => ensureJournal(set))
  return withConnections(set, signal, async (shards) => {
    for (const shard of shards)
      await shard.use((tx) => applySettings(engineOf(set), tx, settings), { isAutocommit: true })
    return work(shards)
  })
}

/** Throws the client's own error if a database rejects a statement, and nothing was applied. */
export async function migrate(set: ShardSet, text: string, options: Options = {}): Promise<void> {
  const { id, database, discardUnfinished, signal } = options
  const parts = await abortable(set, signal, () => splitIntoParts(set, text))
  if (database !== undefined) {
    const statements = parts.flatMap((part) => part.statements)
    return createSchemaIn(set, database, statements, signal)
  }
  const { high, low } = textHash()(id === undefined ? `text ${text}` : `id ${id}`)
  await abortable(set, signal, () => settleHistory(set, signal))
  const hasRun = await withMigrationConnections(set, options, async (shards) => {
    await requireDefaultQuoting(shards)
    if (discardUnfinished) await exclusively(set, shards, true, discard)
    return applyParts(set, shards, parts, `${high}.${low}`, options)
  })
  if (!hasRun && !discardUnfinished) return
  await refreshGuard(set)
  await reportNewFindings(set)
}
