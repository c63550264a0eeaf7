/**
 * How `signalOrBegin` replaces a run that has ended. The next run inherits the unread signals, and the ids of those that were read.
 *
 * `replaceRun` deletes the old run and adds its successor in one conditional write. A store without successors only deletes. `addRun`
 * then adds the new run with a delay, so that no worker takes it, writes the inherited entries before its signal, and makes it due.
 */
import { KeyReusedError } from '../../../../core/errors/errors.ts'
import type { NewJob } from '../../../../core/ports/jobs/job-store.ts'
import {
  hasEnded,
  type JournalEntry,
  type StoredJob,
} from '../../../../core/ports/jobs/stored-job.ts'
import type { JobClient } from '../../core/internal-types.ts'
import { readHistory } from '../client/view.ts'
import type { Entry, SignalEntry } from '../replay/entries.ts'
import type { History } from '../replay/history.ts'
import { carryMessageIds } from './message-ids.ts'

/** Signals of a name that a completed run never read would otherwise pile up from run to run. */
const ignoredMax = 1_000
/** How long an added run waits for its inherited entries, if their sender crashes. */
const holdMs = 10_000

export interface EndedRun {
  readonly stored: StoredJob
  readonly history: History
  readonly inherited: readonly JournalEntry[]
  readonly hasUnread: boolean
}

const wallMs = (client: JobClient): number => Math.floor(client.options.node.runtime.clock.wallMs())

/**
 * @param signalName of the call that replaces the run.
 * @returns `undefined` if another sender has replaced it.
 */
export async function readEndedRun(
  client: JobClient,
  id: string,
  signalName: string,
): Promise<EndedRun | undefined> {
  // The job is read first, so that its times guard the history too.
  const stored = await client.getStored(id)
  if (stored === undefined || !hasEnded(stored.status)) return undefined
  const history = await readHistory(client, id)
  if (stored.entries !== history.length) return undefined
  const unread = new Set(history.unreadMessages().map(({ at }) => at))
  const signals = [...history.messages.values()].filter(({ kind }) => kind === 'signal')
  const readNames = new Set(signals.flatMap(({ at, name }) => (unread.has(at) ? [] : name)))
  const ignored = signals.filter(
    ({ name }) => stored.status === 'completed' && !readNames.has(name),
  )
  const dropped = new Set(ignored.slice(0, -ignoredMax))
  const kept = signals.filter((signal) => unread.has(signal.at) && !dropped.has(signal))
  // Any other signal, such as a second approval, was meant for the ended run, and must not decide the next one.
  const beginningNames = new Set([
    signalName,
    ...signals.flatMap(({ at, name }) => ('orBegin' in history.read(at) ? name : [])),
  ])
  const inherit = (at: number): JournalEntry | [] => {
    const entry = history.stored[at] as JournalEntry
    const signal = history.read(at) as SignalEntry
    if (signal.listedUntilMs !== undefined)
      return signal.listedUntilMs > wallMs(client) ? entry : []
    if (beginningNames.has(signal.name)) return entry
    const listed: Entry = { ...signal, listedUntilMs: stored.dueAtMs }
    return client.values.encodeEntry(id, 'an unread signal', listed, entry.key)
  }
  const pass = { id, history, unread, retainedUntilMs: stored.dueAtMs }
  const inherited = [
    ...carryMessageIds(client, pass, wallMs(client)),
    ...kept.flatMap(({ at }) => inherit(at)),
  ]
  return { stored, history, inherited, hasUnread: kept.length > 0 }
}

const dueTimeOf = ({ dueAtMs, delayMs }: NewJob) =>
  dueAtMs === undefined ? { inMs: delayMs } : { atMs: dueAtMs }

/** @returns `refused` if another sender came first, and `deleted` if a third-party store has ignored the successor. */
export async function replaceRun(
  client: JobClient,
  { stored, inherited }: EndedRun,
  job: NewJob,
  signal: JournalEntry,
): Promise<'replaced' | 'refused' | 'deleted'> {
  const { id, entry: _, ...fields } = job
  if (stored.state === 'reporting') await client.internals.notifyParent(stored)
  const replaces = { createdAtMs: stored.createdAtMs, changedAtMs: stored.changedAtMs }
  const successor = { ...fields, replaces, entries: [...inherited, signal] }
  const result = await client.write({ id, seen: stored.entries, move: { to: 'delete', successor } })
  if (result.outcome !== 'applied') return 'refused'
  if (result.state === 'ended') return 'deleted'
  client.handleAddResult(job, { outcome: 'added' })
  return 'replaced'
}

/** Adds the run, with the entries of a deleted one before its signal. @returns `false` if another sender came first. */
export async function addRun(
  client: JobClient,
  job: NewJob,
  inherited: readonly JournalEntry[],
): Promise<boolean> {
  const { id } = job
  const held = { ...job, dueAtMs: undefined, delayMs: Math.max(job.delayMs, holdMs) }
  const { isNew } = await client.add(inherited.length > 0 ? held : job).catch((error: unknown) => {
    if (error instanceof KeyReusedError) return { isNew: false }
    throw error
  })
  if (inherited.length === 0) return isNew
  const from = ['delayed', 'waiting'] as const
  const move = { to: 'reschedule', ...dueTimeOf(job) } as const
  const entries = [...inherited, job.entry as JournalEntry]
  const written = isNew && (await client.write({ id, from, seen: 1, clears: true, entries, move }))
  if (written && written.outcome === 'applied') return true
  // Another sender has written to the run, and only the first entry of a write is checked for a repeated key.
  await Promise.all(
    inherited.map((entry) => client.write({ id, entries: [entry], move: { to: 'wake' } })),
  )
  if (isNew) await client.write({ id, from, move })
  return isNew
}
