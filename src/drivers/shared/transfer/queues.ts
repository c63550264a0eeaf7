/**
 * The collection of queues for `holdfast move`. It pages through messages and numbers them independently of the engine.
 */
import type { Collection, TransferPage } from '../../../core/ports/transfer/collection.ts'
import type {
  MessageIdItem,
  MessageItem,
  QueueHeadItem,
  QueueItem,
} from '../../../core/ports/transfer/queue-items.ts'

export interface QueueSummary extends Omit<QueueHeadItem, 'type'> {
  /** A `place` before that of the first message. */
  readonly start: string
  /** The lowest dead letter position. This and `positionMax` are the engine's own positions, or 0. */
  readonly positionMin: number
}

/** A message whose `letter`, if any, has the engine's own position. */
export interface PlacedMessage extends Omit<MessageItem, 'type' | 'sequence'> {
  readonly place: string
}

export interface QueueReader {
  names(): Promise<readonly string[]>
  summary(queue: string): Promise<QueueSummary>
  /** A page in the order of publication. */
  messages(queue: string, after: string): Promise<readonly PlacedMessage[]>
  ids(queue: string, after: string | undefined): Promise<TransferPage<MessageIdItem>>
}

/** Each call is safe to repeat. */
export interface QueueWriter {
  /** @returns the state for the first page of messages. */
  create(queue: string, head: QueueHeadItem): Promise<string>
  /** @returns the state for the next page. */
  addMessages(queue: string, messages: readonly MessageItem[], state: string): Promise<string>
  addIds(queue: string, ids: readonly MessageIdItem[]): Promise<unknown>
}

/**
 * A queue is read as its head, then its messages, then its remembered ids. `read` counts the messages so far, out of
 * `messages`. `after` is a message's place until all are read, and then belongs to the ids.
 */
interface Cursor {
  readonly after?: string | undefined
  readonly read: number
  readonly messages: number
  readonly positionMin: number
}

export function queueCollection(reader: QueueReader, writer: QueueWriter): Collection<QueueItem> {
  const encodeCursor = (cursor: Cursor): string =>
    JSON.stringify(cursor.read < cursor.messages ? cursor : { ...cursor, after: undefined })

  async function readHead(queue: string): Promise<TransferPage<QueueItem>> {
    const { start, positionMin, positionMax, ...head } = await reader.summary(queue)
    return {
      items: [
        // Dead letter positions are renumbered from 1. Without dead letters, `positionMax` stays 0.
        { type: 'queue', ...head, positionMax: positionMax && positionMax - positionMin + 1 },
      ],
      next: encodeCursor({ after: start, read: 0, messages: head.messages, positionMin }),
    }
  }

  async function readMessages(queue: string, cursor: Cursor): Promise<TransferPage<QueueItem>> {
    const page = await reader.messages(queue, cursor.after ?? '')
    const items = page.map(({ place: _, letter, ...message }, index): MessageItem => {
      return {
        type: 'message',
        sequence: cursor.read + index + 1,
        ...message,
        ...(message.state === 'blocked' && { sinceMs: message.publishedAtMs }),
        ...(letter && {
          letter: { ...letter, position: letter.position - cursor.positionMin + 1 },
        }),
      }
    })
    // If messages have vanished, the head's count makes the comparison fail.
    const read = items.length === 0 ? cursor.messages : cursor.read + items.length
    return { items, next: encodeCursor({ ...cursor, after: page.at(-1)?.place, read }) }
  }

  return {
    names: reader.names,
    async read(queue, after) {
      if (after === undefined) return readHead(queue)
      const cursor = JSON.parse(after) as Cursor
      if (cursor.read < cursor.messages) return readMessages(queue, cursor)
      const { items, next } = await reader.ids(queue, cursor.after)
      return next === undefined
        ? { items }
        : { items, next: JSON.stringify({ ...cursor, after: next }) }
    },
    async write(queue, items, state = '') {
      const [first] = items
      if (first?.type === 'queue') return writer.create(queue, first)
      if (first?.type === 'message') return writer.addMessages(queue, items as MessageItem[], state)
      if (first?.type === 'id') await writer.addIds(queue, items as MessageIdItem[])
      return state
    },
  }
}
