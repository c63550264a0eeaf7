/**
 * The history of one key: for the application, and for the console.
 */
import { requireInteger, requireObject, requireText } from '../../../core/options/arguments.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import type { Command, EventMetadata, EventStore } from './event-store.ts'
import { isErasureSql, pageMax } from './event-tables.ts'

/** An event with the facts of its command. */
export interface AggregateEvent<Event> {
  readonly event: Event
  /** The number of the command within its key, from 1. The events of one command share it. */
  readonly revision: number
  /** When the command was stored, by the clock of its process. */
  readonly at: Date
  /** The id of the command. */
  readonly id: string
  /** The `metadata` of the command, or `{}`. */
  readonly metadata: EventMetadata
}

type DatedCommand = Command & { readonly atMs: number }

const stream = 'FROM holdfast_event e WHERE e.aggregate = ? AND e.key = ? AND e.revision > ?'

/** Begins after the key's last erasure, whether or not the earlier rows have been emptied yet. */
async function* readCommands(
  store: EventStore<unknown>,
  key: string,
  after: number,
): AsyncIterable<DatedCommand> {
  const lastErasure = `SELECT max(e.revision) AS revision ${stream} AND ${isErasureSql}`
  const [erasure] = await store.query(lastErasure, store.path, key, after)
  const page = `SELECT revision, id, events, at ${stream} ORDER BY revision LIMIT ${pageMax}`
  for (let revision = Number(erasure?.revision ?? after); ;) {
    const rows = await store.query(page, store.path, key, revision)
    for (const row of rows) {
      revision = Number(row.revision)
      yield { key, revision, id: textOf(row.id), events: textOf(row.events), atMs: Number(row.at) }
    }
    if (rows.length < pageMax) return
  }
}

async function recordedEvents<Event>(
  store: EventStore<Event>,
  command: DatedCommand,
): Promise<readonly AggregateEvent<Event>[]> {
  const { revision, id, atMs } = command
  const events = await store.decode(command)
  const metadata = store.metadataOf(command)
  return events.map((event) => ({ event, revision, at: new Date(atMs), id, metadata }))
}

export async function* readHistory<Event>(
  store: EventStore<Event>,
  key: string,
  after: number,
): AsyncIterable<AggregateEvent<Event>> {
  for await (const command of readCommands(store, key, after)) {
    yield* await recordedEvents(store, command)
  }
}

/** The output of the command `aggregates/NAME/events`. */
export interface HistoryPage {
  readonly commands: readonly {
    readonly revision: number
    readonly id: string
    readonly atMs: number
    readonly metadata: EventMetadata
    /** As they are stored, so that an operator also sees those that this process cannot upgrade. */
    readonly events: readonly { readonly version: number; readonly value: unknown }[]
  }[]
  /** The `after` of the next page. Absent on the last. */
  readonly next?: number
}

const pageLengthMax = 1_000_000

/** @param input `{ key, after?, limit? }`, not yet validated. */
export async function inspectHistory(
  store: EventStore<unknown>,
  input: unknown,
): Promise<HistoryPage> {
  requireObject('the input', input as { key: string }, ['key'])
  const { key, after = 0, limit = 100 } = input as { key: string; after?: number; limit?: number }
  requireText('key', key, 200)
  requireInteger('after', after, 0, Number.MAX_SAFE_INTEGER)
  requireInteger('limit', limit, 1, 1_000)
  const commands: HistoryPage['commands'][number][] = []
  let length = 0
  for await (const command of readCommands(store, key, after)) {
    const { revision, id, atMs } = command
    if (commands.length === limit || length > pageLengthMax) return { commands, next: revision - 1 }
    length += command.events.length
    const events = store.parse(command).map(({ version, value }) => ({ version, value }))
    commands.push({ revision, id, atMs, metadata: store.metadataOf(command), events })
  }
  return { commands }
}
