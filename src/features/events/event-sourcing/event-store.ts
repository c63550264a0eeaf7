/**
 * The event store of one aggregate: appends with an expected revision, and reads all keys in one order that never
 * changes.
 *
 * A row holds one command with all its events, and has three numbers:
 *
 * - `revision` counts the commands of its key. A unique index on it detects a concurrent append.
 * - `seq` is given by the insert. Transactions can commit in another order, so readers cannot follow it.
 * - `position` is its place in the order of the aggregate. `assignPositions` gives it after the commit, before a read.
 */

import { errorText } from '../../../core/errors/describe-error.ts'
import {
  CorruptDataError,
  InvalidArgumentError,
  OutcomeUnknownError,
  outcomeOf,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import { requireLength } from '../../../core/options/arguments.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { PartAnswer, PartValue } from '../../../core/ports/transaction.ts'
import { createSizedPages } from '../../../core/primitives/calls/sized-pages.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import type { SqlSchema } from '../../../core/runtime/migrations/sql-schema.ts'
import { ensureSchema } from '../../../core/runtime/migrations/sql-target.ts'
import { subscribers } from '../../../core/runtime/notifier.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import {
  type StoredValue,
  type VersionedOptions,
  versionedValues,
  type WriteVersionOptions,
} from '../../../core/values/versioned.ts'
import { assignAllPositions, assignPositions, hasLostRace } from './event-order.ts'
import {
  erasurePrefix,
  eventSchema,
  pageMax,
  readLast,
  type Statements,
  statements,
} from './event-tables.ts'
import { writtenFormReader } from './written-form.ts'

/** What the caller of `run` has attached to a command, such as the user or a correlation id. */
export type EventMetadata = Readonly<Record<string, string>>

/** The first event of a command carries its metadata. */
type StoredEvent = StoredValue & { readonly metadata?: EventMetadata }

export interface Command {
  readonly key: string
  readonly revision: number
  readonly id: string
  /** The events, as `encode` returns them. */
  readonly events: string
}

export interface Cursor {
  /** 0 is before the first command. */
  readonly position: number
  /** The id of the command at this position, which detects a replaced history. */
  readonly id: string
}

export interface PositionedCommand extends Command, Cursor {
  readonly atMs: number
  /** `erase` has appended it: all earlier commands of its key are void. It has no events, and neither have they. */
  readonly isErasure: boolean
}

export interface CommandPage {
  readonly commands: readonly PositionedCommand[]
  readonly isLast: boolean
}

export interface EventStore<Event> {
  /** The name of the aggregate. */
  readonly name: string
  /** The name of the aggregate in its stored rows. */
  readonly path: string
  /** Each throws if a read model of this process could not follow an erasure. */
  readonly erasureChecks: Set<() => void>
  open(): Promise<{ readonly database: DatabaseStore; readonly sql: Statements }>
  /** Applies further migrations. */
  migrate(schema: SqlSchema): Promise<unknown>
  /** Runs a statement that appends no events, so its failures never have an unknown outcome. */
  query(text: string, ...values: PartValue[]): Promise<PartAnswer['rows']>
  encode(
    key: string,
    revision: number,
    events: readonly Event[],
    metadata?: EventMetadata,
  ): Promise<string>
  /** The events in their stored form. */
  parse(command: Omit<Command, 'id'>): readonly StoredValue[]
  decode(command: Omit<Command, 'id'>): Promise<readonly Event[]>
  /** The events in the form of `writeVersion`, for readers that may still run the previous version. */
  decodeAsWritten(command: Omit<Command, 'id'>): Promise<readonly unknown[]>
  /** Empty if the command has none, has no events, or was erased. */
  metadataOf(command: Omit<Command, 'id'>): EventMetadata
  /**
   * @param emptied for an erasure, what replaces the events of each earlier revision, in the same transaction.
   * @returns its `seq`, or `undefined` if the revision or the id is taken.
   */
  append(command: Command, emptied?: readonly string[]): Promise<string | undefined>
  read(after: Cursor): Promise<CommandPage>
  /** The commands of one key that have a position, in their order. */
  readKey(key: string, afterRevision: number, throughPosition?: number): Promise<CommandPage>
  /** The latest command of a key. Without one, `revision` and `seq` are 0. */
  lastOf(
    key: string,
  ): Promise<{ readonly revision: number; readonly seq: string; readonly id: string }>
  /** The latest position, which covers every command that has committed before the call. */
  head(): Promise<Cursor>
  /** Whether this command is at this position. */
  includes(cursor: Cursor): Promise<boolean>
  /** @returns `undefined` while the command is pending. */
  positionOf(seq: string): Promise<Pick<PositionedCommand, 'position' | 'isErasure'> | undefined>
  /** Subscribes to notifications of appends, which can be lost. Resolves with a function that unsubscribes. */
  listen(wake: () => void): Promise<() => void>
}

const eventsLengthMax = 262_144
/** Appends within this time share one notification of other processes. */
const notifyEveryMs = 5

export function createEventStore<Event>(
  node: HoldfastNode,
  name: string,
  options: VersionedOptions<Event> & WriteVersionOptions<Event>,
): EventStore<Event> {
  const { clock, timers } = node.runtime
  const subject = `the aggregate "${name}"`
  const path = `${node.namespace}/${name}`
  const topic = `events/${path}`
  const values = versionedValues(`an event of ${subject}`, {
    ...options,
    isAppendOnly: true,
  })
  const readAsWritten = writtenFormReader(`an event of ${subject}`, options, values)
  const cipherContext = (key: string, revision: number) => ['event', name, key, String(revision)]
  const appended = subscribers()
  const readPage = createSizedPages<PositionedCommand>(pageMax, ({ events }) => events.length)
  let isNotifying = false

  function throwNotApplied(cause: unknown): never {
    if (outcomeOf(cause) !== 'unknown') throw cause
    throw new UnavailableError(`${subject} could not be read: ${errorText(cause)}`, { cause })
  }
  const open = openOnce(async () => {
    const database = await node.port('database').catch(throwNotApplied)
    const sql = statements[database.dialect]
    await node.nameClaims?.claim('aggregate', name)
    await ensureSchema(node, database, eventSchema).catch(throwNotApplied)
    return { database, sql }
  })
  async function query(text: string, ...values: PartValue[]): Promise<PartAnswer['rows']> {
    const { database } = await open()
    return (await database.run({ text, values }).catch(throwNotApplied)).rows
  }

  function parse({ key, revision, events }: Omit<Command, 'id'>): readonly StoredEvent[] {
    const text = node.encryption.decrypt(events, cipherContext(key, revision))
    try {
      return [...(JSON.parse(text) as StoredEvent[]).values()]
    } catch (cause) {
      const message = `revision ${revision} of key "${key}" of ${subject} is not a list of events`
      throw new CorruptDataError(message, { cause })
    }
  }

  function notifyOfAppend(database: DatabaseStore): void {
    appended.notify()
    if (isNotifying) return
    isNotifying = true
    const notifyOthers = (): void => {
      isNotifying = false
      database.notify(topic)
    }
    timers.schedule(notifyEveryMs, notifyOthers, { background: true })
  }

  return {
    name,
    path,
    erasureChecks: new Set(),
    open,
    query,
    parse,
    migrate: async (schema) =>
      ensureSchema(node, (await open()).database, schema).catch(throwNotApplied),
    async encode(key, revision, events, metadata) {
      const stored: StoredEvent[] = await Promise.all(events.map(values.store))
      if (metadata && stored[0]) stored[0] = { ...stored[0], metadata }
      const text = JSON.stringify(stored)
      requireLength(`the list of events for ${subject}, as JSON`, text, eventsLengthMax)
      return node.encryption.encrypt(text, cipherContext(key, revision))
    },
    decode: (command) => Promise.all(parse(command).map(values.read)),
    decodeAsWritten: (command) => Promise.all(parse(command).map(readAsWritten)),
    metadataOf: (command) => parse(command)[0]?.metadata ?? {},
    async append({ key, revision, id, events }, emptied) {
      const { database, sql } = await open()
      const row = [path, key, revision, id, events, Math.round(clock.wallMs())]
      const statement = emptied ? sql.erase(row, emptied) : { text: sql.append, values: row }
      const answer = await database.run(statement).catch((cause) => {
        if (hasLostRace(cause)) return undefined
        if (outcomeOf(cause) !== 'unknown') throw cause
        const message = `${subject} may have stored the command; run it again with the id "${id}"`
        throw new OutcomeUnknownError(message, { cause, details: { id } })
      })
      // An erasure on SQLite also returns the rows that it has emptied.
      const added = answer?.rows.find((one) => Number(one.revision ?? revision) === revision)
      const seq = answer?.insertId ?? added?.seq
      if (seq === undefined) return undefined
      notifyOfAppend(database)
      return String(seq)
    },
    async read(after) {
      const { database, sql } = await open()
      await assignPositions(database.dialect, query, path, pageMax)
      const page = await readPage(async (limit) =>
        (await query(sql.readFrom(limit), path, after.position)).map(parseCommand),
      )
      const isLast = !page.isFull
      if (after.position === 0) return { commands: [...page.rows], isLast }
      // The page begins at the cursor, whose id shows whether the history was replaced.
      const [atCursor, ...commands] = page.rows
      if (atCursor?.id === after.id) return { commands, isLast }
      throw new CorruptDataError(
        `${subject} lacks command "${after.id}" at position ${after.position}, which the read model has; ` +
          'if the events were restored from a backup, call rebuild()',
      )
    },
    async readKey(key, afterRevision, throughPosition = Number.MAX_SAFE_INTEGER) {
      const { sql } = await open()
      const rows = await query(sql.readKey, path, key, afterRevision, throughPosition)
      return { commands: rows.map(parseCommand), isLast: rows.length < pageMax }
    },
    async lastOf(key) {
      const [row = { revision: 0, seq: 0, id: '' }] = await query(readLast, path, key)
      return { revision: Number(row.revision), seq: String(row.seq), id: textOf(row.id) }
    },
    async head() {
      const { database, sql } = await open()
      await assignAllPositions(database.dialect, query, path)
      const [row] = await query(sql.head, path)
      return { position: Number(row?.position ?? 0), id: textOf(row?.id ?? '') }
    },
    async includes({ position, id }) {
      const [row] = await query((await open()).sql.readFrom(1), path, position)
      return row !== undefined && textOf(row.id) === id && Number(row.position) === position
    },
    async positionOf(seq) {
      if (seq === '0') return { position: 0, isErasure: false }
      const [row] = await query((await open()).sql.positionOf, BigInt(seq))
      if (row && textOf(row.aggregate) === path) {
        const isErasure = textOf(row.id).startsWith(erasurePrefix)
        return row.position === null ? undefined : { position: Number(row.position), isErasure }
      }
      throw new InvalidArgumentError(`position is "${seq}"; expected one that ${subject} returned`)
    },
    async listen(wake) {
      const ends = [(await open()).database.listen(topic, wake), appended.add(wake)]
      return () => {
        for (const end of ends) end()
      }
    },
  }
}

function parseCommand(row: PartAnswer['rows'][number]): PositionedCommand {
  const id = textOf(row.id)
  return {
    position: Number(row.position),
    key: textOf(row.key),
    revision: Number(row.revision),
    id,
    events: textOf(row.events),
    atMs: Number(row.at),
    isErasure: id.startsWith(erasurePrefix),
  }
}
