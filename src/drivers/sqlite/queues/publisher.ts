/**
 * Publishes to one queue in SQLite: the calls of one turn become one batch and one sync. Consumers of this
 * process that wait for messages get theirs in the same transaction; those of other processes are woken.
 */
import { UnavailableError } from '../../../errors.ts'
import type { Published, QueueMessage } from '../../../ports/queue-store.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { SqlFile, SqlResult, SqlStatement } from '../../../runtime/sql.ts'
import { createBatcher, isRefusedValue, splitOnRefusal } from '../../shared/batcher.ts'
import { advanced } from '../counter.ts'
import type { ClockReading } from '../due-clock.ts'
import { published, publishStatements } from './publish.ts'
import type { TurnEnd } from './turn-end.ts'

/** A consumer of this process that has room and nothing to do. */
export interface WaitingConsumer {
  readonly room: number
  /** Claims for it, at the end of a transaction. */
  statements(reading: ClockReading): readonly SqlStatement[]
  /** `results`: of these statements; absent if it is not known what became of them. */
  served(reading: ClockReading, results?: readonly SqlResult[]): void
}

export interface SqlitePublisherOptions {
  readonly file: SqlFile
  readonly runtime: Runtime
  readonly durability: 'full' | 'relaxed'
  readonly turn: TurnEnd
  readonly topic: string
  /** The longest waiting first. Who is served leaves it. */
  readonly waiting: Set<WaitingConsumer>
  reading(): ClockReading
  /** The queue's number, once it is known: what is sent at once travels with the rest of the turn. */
  known(): number | undefined
  queueId(): Promise<number>
}

const batchMax = 400
const servedMax = 16
/** A look at the length costs what the queue is long: the longer it takes, the rarer it is. */
const lookEveryMs = 100
const lookShare = 0.02

const fills = (table: string): string => `EXISTS (SELECT 1 FROM ${table} WHERE queue = ?1
    LIMIT 1 OFFSET (SELECT length_max - 1 FROM holdfast_queue WHERE id = ?1))`
/** Messages that wait behind their key are not ready: they stand in its lane only. */
const IS_FULL = `
  SELECT ${fills('holdfast_queue_ready')} OR ${fills('holdfast_queue_lane')} AS is_full`

export function sqlitePublisher(
  options: SqlitePublisherOptions,
): (message: QueueMessage) => Promise<Published> {
  const { file, runtime, durability, turn, topic, waiting, reading, known, queueId } = options
  const { clock } = runtime
  let isFull = false
  let lookAtMs = 0

  async function look(queue: number): Promise<void> {
    const beganMs = clock.monotonicMs()
    lookAtMs = Number.POSITIVE_INFINITY
    try {
      const statements = [{ sql: IS_FULL, parameters: [queue] }]
      const { results } = await file.run({ statements, mode: 'read' })
      isFull = results[0]?.rows[0]?.is_full === 1
    } finally {
      const endMs = clock.monotonicMs()
      lookAtMs = endMs + Math.max(lookEveryMs, (endMs - beganMs) / lookShare)
    }
  }

  function takeWaiting(count: number): readonly WaitingConsumer[] {
    const taken: WaitingConsumer[] = []
    let room = 0
    for (const one of waiting) {
      if (room >= count || taken.length === servedMax) break
      waiting.delete(one)
      taken.push(one)
      room += one.room
    }
    return taken
  }

  async function store(
    queue: number,
    messages: readonly QueueMessage[],
  ): Promise<readonly Published[]> {
    const now = reading()
    const own = publishStatements(queue, messages, Math.floor(clock.wallMs()))
    const consumers = takeWaiting(messages.length)
    const claims = consumers.map((one) => one.statements(now))
    const room = consumers.reduce((sum, one) => sum + one.room, 0)
    const wakes = room < messages.length || messages.some(({ delayMs = 0 }) => delayMs > 0)
    try {
      const { results } = await file.run({
        statements: [advanced(now, messages.length), ...own, ...claims.flat()],
        durability,
        hints: wakes ? [topic] : [],
      })
      let at = 1 + own.length
      for (const [index, one] of consumers.entries()) {
        const end = at + (claims[index]?.length ?? 0)
        one.served(now, results.slice(at, end))
        at = end
      }
      return published(messages, results.slice(1))
    } catch (error) {
      for (const one of consumers) one.served(now)
      throw error
    }
  }

  let batches = 0
  let splitting: Promise<unknown> | undefined

  /** The parts of a refused batch are sent again, and no later batch may overtake them. */
  async function storeOrSplit(queue: number, messages: readonly QueueMessage[]) {
    while (splitting) await splitting
    batches += 1
    const own = batches
    try {
      return await store(queue, messages)
    } catch (error) {
      if (!isRefusedValue(error) || messages.length === 1) throw error
      // A later batch is in flight already, so a message with a key would lose its place.
      if (own !== batches && messages.some(({ key }) => key !== undefined)) {
        throw new UnavailableError('a message of the same batch was refused; send this one again', {
          cause: error,
        })
      }
      const parts = splitOnRefusal((part: readonly QueueMessage[]) => store(queue, part))(messages)
      splitting = parts
      return await parts.finally(() => {
        if (splitting === parts) splitting = undefined
      })
    }
  }

  return createBatcher<QueueMessage, Published>({
    defer: turn.publish,
    sizeMax: batchMax,
    inFlightMax: 2, // the file keeps their order
    async send(messages) {
      const queue = known() ?? (await queueId())
      if (clock.monotonicMs() >= lookAtMs) {
        const looked = look(queue)
        // A full queue takes nothing until it is known to have room. Otherwise nobody waits for the look.
        if (isFull) await looked
        else looked.catch(() => {})
      }
      return isFull ? messages.map(() => 'full') : storeOrSplit(queue, messages)
    },
  })
}
