/**
 * The redo log of a store, with group commit, checkpoints and recovery, on records.
 *
 * One record, the log, has the new values of recent commits: writing it commits many keys at once. A checkpoint
 * copies them to one record each, and only then the log drops them. Recovery reads those records and repeats the log.
 * Nothing uncommitted is ever stored, so recovery has nothing to undo.
 *
 * Each write of the log names the version that it replaces. So a process whose memory is out of date cannot commit.
 */
import { FormatTooNewError, outcomeOf, UnavailableError } from '../../../core/errors/errors.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { Conflict, install, type Table, type Writes } from './scheduler.ts'

export interface LogContext {
  readonly runtime: Runtime
  readonly records: RecordStore
  readonly name: string
}

export interface RedoLog {
  /** Memory may differ from the stored state, so the store must be recovered. */
  readonly isBroken: boolean
  /**
   * Resolves when these writes and all before them are durable, and no other process has written in between.
   * @throws {Conflict} they are not stored. Errors of the store pass through.
   */
  append(writes: Writes): Promise<void>
}

/**
 * The limit for one commit and for one group, as `storedLength` counts. Together with the existing log, it fits a record on
 * every engine.
 */
export const writesLengthMax = 262_144
/** A longer log triggers a checkpoint. */
const logLengthMax = 16_384
/** A deleted key is remembered for so long, against the late checkpoint of a paused process. */
const tombstoneMs = 2_592_000_000
const centuryMs = 3_155_760_000_000
export const logSpace = 'store-log'
const pageSize = 200

export interface StoredLog {
  readonly format: 1
  readonly sequence: number
  /** Tells this write from all others. */
  readonly stamp: string
  readonly redo: readonly (readonly [key: string, text: string | null])[]
  /** A process asks the others to wait: see `log-reservation.ts`. `atMs` is its wall time. */
  readonly reserved?: { readonly by: string; readonly atMs: number; readonly forMs: number }
}

interface StoredValue {
  /** The sequence of the log that it was copied from. */
  readonly sequence: number
  readonly text: string | null
}

export interface Head {
  readonly version: bigint | 'absent'
  readonly log: StoredLog
  readonly length: number
}

interface PendingCommit {
  readonly writes: Writes
  resolve(): void
  reject(error: unknown): void
}

export const storedLength = (writes: Writes): number => JSON.stringify([...writes]).length
const staleError = (): Conflict => new Conflict('the store has changed since this process read it')

/** @throws {Conflict} another process made a checkpoint meanwhile. */
export async function recover(context: LogContext): Promise<{ table: Table; log: RedoLog }> {
  const head = await readHead(context)
  const table: Table = new Map()
  for (let page: { after?: string } | undefined = {}; page !== undefined;) {
    const batch = await context.records.list(`store/${context.name}`, { ...page, limit: pageSize })
    for (const { key, value } of batch) {
      const { sequence, text } = JSON.parse(value) as StoredValue
      if (sequence > head.log.sequence) throw staleError()
      if (text !== null) table.set(key, text)
      page = { after: key }
    }
    if (batch.length === 0) page = undefined
  }
  for (const [key, text] of head.log.redo) install(table, [[key, text ?? undefined]])
  return { table, log: createRedoLog(context, head) }
}

/** For a failure before the log is written: whatever the store did, the transaction has not happened. */
export function throwNotCommitted(cause: unknown): never {
  if (outcomeOf(cause) !== 'unknown') throw cause
  throw new UnavailableError('the store did not answer; nothing was committed', { cause })
}

function createRedoLog(context: LogContext, recovered: Head): RedoLog {
  const queue: PendingCommit[] = []
  let head = recovered
  let isFlushing = false
  let isBroken = false

  async function flush(): Promise<void> {
    while (queue.length > 0) {
      const group = nextGroup(queue)
      const writes = new Map(group.flatMap((commit) => [...commit.writes]))
      try {
        if (writes.size > 0) head = await writeHead(context, head, writes)
        else await requireCurrent(context, head)
        for (const commit of group) commit.resolve()
      } catch (error) {
        isBroken = true
        for (const commit of group) {
          // A read-only commit has no share in the outcome of the others' write, and can simply be repeated.
          const isReaderAmongWriters = commit.writes.size === 0 && writes.size > 0
          commit.reject(isReaderAmongWriters ? staleError() : error)
        }
        // They may have read what the group wrote.
        for (const commit of queue.splice(0)) commit.reject(staleError())
      }
    }
    isFlushing = false
  }

  return {
    get isBroken() {
      return isBroken
    },
    append: (writes) =>
      new Promise((resolve, reject) => {
        if (isBroken) return reject(staleError())
        queue.push({ writes, resolve, reject })
        if (isFlushing) return
        isFlushing = true
        context.runtime.tasks.spawn('redo-log', flush)
      }),
  }
}

function nextGroup(queue: PendingCommit[]): PendingCommit[] {
  let length = 0
  const beyond = queue.findIndex(({ writes }) => {
    length += storedLength(writes)
    return length > writesLengthMax
  })
  return queue.splice(0, beyond === -1 ? queue.length : beyond)
}

export async function readHead({ records, name }: LogContext): Promise<Head> {
  const record = await records.get(logSpace, name)
  if (record === undefined) {
    return { version: 'absent', log: { format: 1, sequence: 0, stamp: '', redo: [] }, length: 0 }
  }
  const log = JSON.parse(record.value) as StoredLog
  if (log.format === 1) return { version: record.version, log, length: record.value.length }
  throw new FormatTooNewError(`the store "${name}" has format ${log.format}; expected 1`)
}

async function requireCurrent(context: LogContext, head: Head): Promise<void> {
  const { version } = await readHead(context).catch(throwNotCommitted)
  if (version !== head.version) throw staleError()
}

async function writeHead(context: LogContext, head: Head, writes: Writes): Promise<Head> {
  const { runtime, records, name } = context
  const isFull = head.length > logLengthMax || runtime.probe.chance('store-checkpoint')
  if (isFull) await checkpoint(context, head.log).catch(throwNotCommitted)
  const redo = new Map(isFull ? [] : head.log.redo)
  for (const [key, text] of writes) redo.set(key, text ?? null)
  const stamp = runtime.random.id('store-stamp')
  const log: StoredLog = { format: 1, sequence: head.log.sequence + 1, stamp, redo: [...redo] }
  const value = JSON.stringify(log)
  try {
    const version = await records.put({ space: logSpace, key: name, expected: head.version, value })
    if (version === undefined) throw staleError()
    return { version, log, length: value.length }
  } catch (error) {
    if (outcomeOf(error) !== 'unknown') throw error
    // The stamp shows whether this write has arrived after all.
    const record = await readHead(context).catch(() => undefined)
    if (record?.log.stamp === stamp) return record
    throw error
  }
}

/** It is safe to repeat or to run late, because a value is replaced only by one from a later log. */
async function checkpoint(
  { records, name }: LogContext,
  { sequence, redo }: StoredLog,
): Promise<void> {
  const space = `store/${name}`
  async function copy([key, text]: StoredLog['redo'][number]): Promise<void> {
    const record = await records.get(space, key)
    if (record && (JSON.parse(record.value) as StoredValue).sequence >= sequence) return
    const value = JSON.stringify({ sequence, text } satisfies StoredValue)
    const expiresInMs = text === null ? tombstoneMs : centuryMs
    const expected = record?.version ?? 'absent'
    if ((await records.put({ space, key, expected, value, expiresInMs })) === undefined)
      throw staleError()
  }
  for (let from = 0; from < redo.length; from += pageSize) {
    await Promise.all(redo.slice(from, from + pageSize).map(copy))
  }
}
