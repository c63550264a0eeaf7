/**
 * The event store of one aggregate: appends with an expected revision, and reads all keys in one order that never changes.
 */

import { errorText } from '../../errors/describe-error.ts'
import {
  CapabilityMissingError,
  CorruptDataError,
  InvalidArgumentError,
  OutcomeUnknownError,
  outcomeOf,
  UnavailableError,
} from '../../errors.ts'
import { requireLength } from '../../ports/arguments.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import type { PartAnswer, PartValue, SqlDialect } from '../../ports/transaction.ts'
import { type StoredValue, type VersionedOptions, versionedValues } from '../../ports/versioned.ts'
import { openOnce } from '../../runtime/lifecycle/open-once.ts'
import { ensureSchema } from '../../runtime/migrations/sql-target.ts'
import { subscribers } from '../../runtime/notifier.ts'
import { assignPositions, eventSchema, pageMax, statements } from './event-tables.ts'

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
}

export interface EventStore<Event> {
  /** The name of the aggregate in its stored rows. */
  readonly path: string
  open(): Promise<unknown>
  /** Runs a statement that appends no events, so its failures never have an unknown outcome. */
  query(text: string, ...values: PartValue[]): Promise<PartAnswer['rows']>
  encode(key: string, revision: number, events: readonly Event[]): Promise<string>
  decode(command: Omit<Command, 'id'>): Promise<readonly Event[]>
  /** @returns its `seq`, or `undefined` if the revision or the id is taken. */
  append(command: Command): Promise<string | undefined>
  read(after: Cursor): Promise<{ commands: readonly PositionedCommand[]; isLast: boolean }>
  /** Whether this command is at this position. */
  includes(cursor: Cursor): Promise<boolean>
  /** @returns `undefined` while the command is pending. */
  positionOf(seq: string): Promise<number | undefined>
  /** Subscribes to notifications of appends, which can be lost. Resolves with a function that unsubscribes. */
  listen(wake: () => void): Promise<() => void>
}

const eventsLengthMax = 262_144
/** Appends within this time share one notification of other processes. */
const notifyEveryMs = 5

export function supportedDialect(subject: string, dialect: SqlDialect): keyof typeof statements {
  if (dialect !== 'mysql') return dialect
  throw new CapabilityMissingError(`${subject} is MariaDB; expected Postgres or SQLite`)
}

export function createEventStore<Event>(
  node: HoldfastNode,
  name: string,
  options: VersionedOptions<Event>,
): EventStore<Event> {
  const { clock, timers } = node.runtime
  const subject = `the aggregate "${name}"`
  const path = `${node.namespace}/${name}`
  const topic = `events/${path}`
  // Events are permanent, so one that JSON would damage is refused.
  const strictContext = { observer: node.observer, strict: true }
  const values = versionedValues(strictContext, `an event of ${subject}`, options)
  const cipherContext = (key: string, revision: number) => ['event', name, key, String(revision)]
  const appended = subscribers()
  let isNotifying = false

  function throwNotApplied(cause: unknown): never {
    if (outcomeOf(cause) !== 'unknown') throw cause
    throw new UnavailableError(`${subject} could not be read: ${errorText(cause)}`, { cause })
  }
  const open = openOnce(async () => {
    const database = await node.port('database').catch(throwNotApplied)
    const sql = statements[supportedDialect(`the database of ${subject}`, database.dialect)]
    await node.nameClaims?.claim('aggregate', name)
    await ensureSchema(node, database, eventSchema).catch(throwNotApplied)
    return { database, sql }
  })
  async function query(text: string, ...values: PartValue[]): Promise<PartAnswer['rows']> {
    const { database } = await open()
    return (await database.run({ text, values }).catch(throwNotApplied)).rows
  }

  return {
    path,
    open,
    query,
    async encode(key, revision, events) {
      const text = JSON.stringify(await Promise.all(events.map(values.store)))
      requireLength(`the list of events for ${subject}, as JSON`, text, eventsLengthMax)
      return node.encryption.encrypt(text, cipherContext(key, revision))
    },
    decode({ key, revision, events }) {
      const text = node.encryption.decrypt(events, cipherContext(key, revision))
      try {
        return Promise.all((JSON.parse(text) as StoredValue[]).map(values.read))
      } catch (cause) {
        const message = `revision ${revision} of key "${key}" of ${subject} is not a list of events`
        throw new CorruptDataError(message, { cause })
      }
    },
    async append({ key, revision, id, events }) {
      const { database, sql } = await open()
      const row = [path, key, revision, id, events, Math.round(clock.wallMs())]
      const { rows } = await database.run({ text: sql.append, values: row }).catch((cause) => {
        if (outcomeOf(cause) !== 'unknown') throw cause
        const message = `${subject} may have stored the command; run it again with the id "${id}"`
        throw new OutcomeUnknownError(message, { cause, details: { id } })
      })
      if (rows[0] === undefined) return undefined
      appended.notify()
      if (!isNotifying) {
        isNotifying = true
        const notify = (): void => {
          isNotifying = false
          database.notify(topic)
        }
        timers.schedule(notifyEveryMs, notify, { background: true })
      }
      return String(rows[0].seq)
    },
    async read(after) {
      const { database, sql } = await open()
      if (database.dialect === 'postgres') await query(assignPositions, path, path)
      const commands = (await query(sql.readFrom, path, after.position)).map(parseCommand)
      const isLast = commands.length < pageMax
      if (after.position === 0 || commands.shift()?.id === after.id) return { commands, isLast }
      throw new CorruptDataError(
        `${subject} lacks command "${after.id}" at position ${after.position}, which the read model has; ` +
          'if the events were restored from a backup, call rebuild()',
      )
    },
    async includes({ position, id }) {
      const [row] = await query((await open()).sql.readFrom, path, position)
      return row?.id === id && Number(row.position) === position
    },
    async positionOf(seq) {
      const [row] = await query((await open()).sql.positionOf, BigInt(seq))
      if (row?.aggregate === path) return row.position === null ? undefined : Number(row.position)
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
  return {
    position: Number(row.position),
    key: String(row.key),
    revision: Number(row.revision),
    id: String(row.id),
    events: String(row.events),
    atMs: Number(row.at),
  }
}
