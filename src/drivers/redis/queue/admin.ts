/**
 * `QueueAdmin` on Redis.
 */
import type { ListedMessage, QueueAdmin } from '../../../core/ports/data/queue-admin.ts'
import { badCursor, queueAdmin, type Segment, stateOf } from '../../shared/queue-admin/admin.ts'
import { discardScript, findScript, listScript, pauseScript } from './admin-scripts.ts'
import { toPosition } from './inspection.ts'
import { decodeMessage } from './message.ts'
import type { QueueNames } from './names.ts'
import type { RunQueueScript } from './types.ts'

type Row = readonly [
  segment: Segment,
  message: string,
  attempts: number,
  detail: string,
  position: string,
]

function parseListedMessage([segment, stored, attempts, detail, position]: Row): ListedMessage {
  const atMs = Number.parseInt(detail, 10)
  return {
    ...decodeMessage(stored),
    state: stateOf(segment),
    attempts,
    ...(segment === 'delayed' && { dueAtMs: atMs }),
    ...(segment === 'dead' && {
      diedAtMs: atMs,
      reason: detail.slice(detail.indexOf(':') + 1),
      position: toPosition(position),
    }),
  }
}

export function redisQueueAdmin(runScript: RunQueueScript, names: QueueNames): QueueAdmin {
  return queueAdmin({
    names: names.list,
    async read(queue, { segment, fromMs, toMs, limit, after }) {
      const [, number, member] = /^(\d{1,14})\.(.*)$/s.exec(after || '0.') ?? []
      if (number === undefined || member === undefined) throw badCursor()
      // A blocked member contains NUL, which a cursor must not.
      const cursor = [Number(number), member.replace(/ (?=\w{26}$)/, '\0')]
      const reply = await runScript(queue, listScript, [segment, fromMs, toMs, limit, ...cursor])
      const [rows, nextNumber, nextMember] = reply as [Row[], number?, string?]
      const messages = rows.map(parseListedMessage)
      if (nextMember === undefined) return { messages }
      return { messages, next: `${nextNumber}.${nextMember.replace('\0', ' ')}` }
    },
    find: async (queue, id) =>
      ((await runScript(queue, findScript, [id])) as Row[]).map(parseListedMessage),
    async discard(queue, ids, positions = []) {
      const run = async (...values: readonly string[]) =>
        (await runScript(queue, discardScript, values)) as readonly [number, string]
      if (ids !== 'all') return (await run('ids', positions.join(), ...new Set(ids)))[0]
      const [firstCount, lastPosition] = await run('all')
      let total = firstCount
      for (let deleted = firstCount; deleted > 0; total += deleted)
        [deleted] = await run('all', lastPosition)
      return total
    },
    async pause(queue, isPaused) {
      await runScript(queue, pauseScript, [isPaused ? 'pause' : 'resume'])
      await names.add(queue)
    },
    isPaused: async (queue) => (await runScript(queue, pauseScript, ['read'])) === 1,
  })
}
