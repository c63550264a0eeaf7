/**
 * Dead letters and entries of topics are deleted. A message that waits in a queue is unfinished work.
 */
import { baseQueueName, isEncrypted } from '../../../core/ports/data/encryption.ts'
import type { LogEntry } from '../../../core/ports/log-store.ts'
import type { LogItem } from '../../../core/ports/transfer/log-items.ts'
import type { QueueItem } from '../../../core/ports/transfer/queue-items.ts'
import { listNames, readItems, type Store } from '../../move/store.ts'
import type { Attempt, Erasure } from '../erasure.ts'
import type { Verdict } from '../matching/matcher.ts'
import { keptId, unfinished } from '../reasons.ts'
import { forEachName } from './for-each-name.ts'

export const waitingMessage: ReturnType<typeof unfinished> = unfinished(
  'let a consumer handle it or cancel it, and erase again',
)

/** @param place of its encryption, without the id and key. */
function textsOf(
  erasure: Erasure,
  place: readonly string[],
  { id, key = '', body, headers = {} }: LogEntry,
): readonly (string | undefined)[] {
  const names = [id, key, JSON.stringify(headers)]
  const text = erasure.decrypt({ stored: body, place: [...place, id, key] })
  if (text === undefined || !isEncrypted(body)) return [...names, text]
  // An encrypted body starts with a line of headers.
  const end = text.indexOf('\n')
  return [...names, text.slice(0, end), text.slice(end + 1)]
}

export async function eraseInQueues(erasure: Erasure, store: Store): Promise<void> {
  await forEachName(erasure, 'queues', await listNames(store, 'queues'), async (name) => {
    const place = ['queue', baseQueueName(name)]
    if (await erasure.isForeign(place)) return
    /** The verdicts of the dead letters that are not clean, by id, with the position of the id's oldest letter. */
    const letters = new Map<string, { position: number; readonly verdicts: Verdict[] }>()
    for await (const item of readItems<QueueItem>(store, 'queues', name)) {
      if (item.type === 'queue') continue
      const { id } = item
      if (item.type === 'id') {
        await erasure.handle({ feature: 'queue', name }, erasure.search([id]), keptId)
        continue
      }
      const reason = { stored: item.letter?.reason, place: ['reason', baseQueueName(name)] }
      const verdict = erasure.search([...textsOf(erasure, place, item), erasure.decrypt(reason)])
      if (item.letter === undefined) {
        await erasure.handle({ feature: 'queue', name, id }, verdict, waitingMessage)
      } else if (verdict !== 'absent') {
        const ofId = letters.get(id) ?? { position: item.letter.position, verdicts: [] }
        ofId.position = Math.min(ofId.position, item.letter.position)
        ofId.verdicts.push(verdict)
        letters.set(id, ofId)
      }
    }
    // Newest first, because a discard releases the letters that wait behind it, and those would be delivered.
    const newestFirst = [...letters].sort(([, one], [, other]) => other.position - one.position)
    for (const [id, { verdicts }] of newestFirst) {
      const discard = async () => () => discardLetters(erasure, name, id)
      for (const verdict of verdicts)
        await erasure.handle({ feature: 'queue', name, id }, verdict, discard)
    }
  })
}

/** Reads the letter again, because an operator may have retried it. */
async function discardLetters(erasure: Erasure, queue: string, id: string): Promise<Attempt> {
  const { admin } = await erasure.node.port('queues')
  const stored = (await admin?.find(queue, id)) ?? []
  const matching = stored.filter(
    ({ message, reason = '' }) =>
      erasure.search([...textsOf(erasure, [], message), reason]) === 'found',
  )
  if (matching.length === 0) return 'erased'
  const positions = matching.flatMap(({ position }) => position ?? [])
  if (positions.length === 0) return waitingMessage
  return (await admin?.discard(queue, [id], positions)) === 0 ? 'changed' : 'erased'
}

export async function eraseInTopics(erasure: Erasure, store: Store): Promise<void> {
  await forEachName(erasure, 'logs', await listNames(store, 'logs'), async (name) => {
    const place = ['log', name]
    if (await erasure.isForeign(place)) return
    for await (const item of readItems<LogItem>(store, 'logs', name)) {
      if (item.type !== 'entry') continue
      const verdict = erasure.search(textsOf(erasure, place, item))
      await erasure.handle({ feature: 'topic', name }, verdict, async () => async () => {
        await store.erasure.deleteLogEntry(name, item.partition, item.local.positions[0] as string)
        return 'erased'
      })
    }
  })
}
