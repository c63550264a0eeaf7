/**
 * The queues that a node consumes, including those of its consumer groups. A redrive can bring their dead letters back at any
 * time, so an inbox must remember their ids.
 */
import { outcomeOf } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { processWide } from '../../../core/runtime/modules/process-wide.ts'
import type { LazyQueue } from '../queue/lazy-queue.ts'

/** In the queue of a consumer group: the id of the message, if the letter has another. */
export const idHeader = 'group-id'

const consumed = processWide(
  'consumed-queues',
  () => new WeakMap<HoldfastNode, Map<string, LazyQueue>>(),
)

export function addConsumedQueue(queue: LazyQueue): void {
  const queues = consumed.get(queue.node) ?? new Map<string, LazyQueue>()
  consumed.set(queue.node, queues.set(queue.name, queue))
}

/** Yields the ids that handlers would get, in pages of 1 to `limit`. */
export async function* deadLetterIds(node: HoldfastNode, limit: number): AsyncIterable<string[]> {
  for (const queue of consumed.get(node)?.values() ?? []) {
    try {
      yield* pagesOf(queue, limit)
    } catch (error) {
      // Such a queue keeps no dead letters that Holdfast could redrive.
      if (outcomeOf(error) !== 'invalid') throw error
    }
  }
}

async function* pagesOf(queue: LazyQueue, limit: number): AsyncIterable<string[]> {
  const { inspection } = (await queue.open()).store
  if (inspection === undefined) return
  let letters = await inspection.deadLetters(queue.name, { limit })
  while (letters.length > 0) {
    yield letters.map(({ message }) => message.headers?.[idHeader] ?? message.id)
    const after = letters[limit - 1]?.position
    letters = after === undefined ? [] : await inspection.deadLetters(queue.name, { limit, after })
  }
}
