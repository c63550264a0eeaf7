/**
 * Lists dead letters oldest first, which every engine with `inspection` supports. Bulk actions use this order, so that the
 * messages of one key are redriven in their original order.
 */
import { InvalidArgumentError } from '../../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { QueueInspection } from '../../../../core/ports/queue-store.ts'
import { reasonHeader } from '../../../../features/messaging/topic/dead-letters/letter-format.ts'
import { mark } from '../../../../features/messaging/topic/dead-letters/letter-sender.ts'
import type { WorkQuery } from '../types.ts'
import { fromDeadLetter, type MessageView } from './views.ts'

export interface MessageViews {
  readonly messages: readonly MessageView[]
  readonly next?: string | undefined
}

/** A broker has no index of ids, so a search by id reads the oldest dead letters. */
const searchedMax = 10_000

/**
 * @param newestMs returns the time of the newest dead letter. The cursor keeps this bound, so that a retried message that
 * fails again is not listed twice.
 */
export async function listOldestFirst(
  inspection: QueueInspection,
  name: string,
  { after, limit, fromMs = 0, toMs = Number.POSITIVE_INFINITY }: WorkQuery,
  newestMs: () => Promise<number>,
): Promise<MessageViews> {
  const [, bound, position] = /^(\d{1,16}):(\d{1,20})$/.exec(after ?? '') ?? []
  if (after !== undefined && position === undefined)
    throw new InvalidArgumentError('after is not the `next` of a page of dead letters')
  const lastMs = bound === undefined ? Math.min(toMs, Math.floor(await newestMs())) : Number(bound)
  const letters = await inspection.deadLetters(
    name,
    position === undefined ? { limit } : { limit, after: position },
  )
  const inRange = letters.filter(({ diedAtMs }) => Math.floor(diedAtMs) <= lastMs)
  return {
    messages: inRange.filter(({ diedAtMs }) => diedAtMs >= fromMs).map(fromDeadLetter),
    next:
      letters.length === limit && inRange.length > 0
        ? `${lastMs}:${letters.at(-1)?.position}`
        : undefined,
  }
}

export async function searchOnBroker(
  inspection: QueueInspection,
  name: string,
  ids: ReadonlySet<string>,
): Promise<MessageView[]> {
  const limit = 1_000
  const found: MessageView[] = []
  let cursor = {}
  for (let read = 0; read < searchedMax; read += limit) {
    const letters = await inspection.deadLetters(name, { ...cursor, limit })
    found.push(...letters.filter(({ message }) => ids.has(message.id)).map(fromDeadLetter))
    const last = letters[limit - 1]
    if (last === undefined) break
    cursor = { after: last.position }
  }
  return found
}

/**
 * A consumer group's dead letters are in the queue `TOPIC.GROUP.dead`, and reach the handler only if they are marked as
 * redriven.
 */
export async function redrive(
  node: HoldfastNode,
  inspection: QueueInspection,
  name: string,
  ids: readonly string[],
  positions: readonly string[],
): Promise<number> {
  const label = name.replace(/\.dead$/, '')
  const [oldest] = label === name ? [] : await inspection.deadLetters(name, { limit: 1 })
  if (oldest?.message.headers?.[reasonHeader] !== undefined)
    await Promise.all(ids.map((id) => mark(node, label, id, 'redriven')))
  return inspection.redrive(name, ids, positions)
}
