/**
 * `QueueAdmin` on Redis.
 */
import type { ListedMessage, QueueAdmin } from '../../../ports/data/queue-admin.ts'
import { badCursor, queueAdmin, type Segment, stateOf } from '../../shared/queue-admin/admin.ts'
import { discardScript, findScript, listScript, pauseScript } from './admin-scripts.ts'
import type { AskQueue } from './ask.ts'
import { decodeMessage } from './message.ts'
import type { QueueNames } from './names.ts'

type Row = readonly [segment: Segment, message: string, attempts: number, detail: string]

function listedOf([segment, stored, attempts, detail]: Row): ListedMessage {
  const atMs = Number.parseInt(detail, 10)
  return {
    ...decodeMessage(stored),
    state: stateOf(segment),
    attempts,
    ...(segment === 'delayed' && { dueAtMs: atMs }),
    ...(segment === 'dead' && { diedAtMs: atMs, reason: detail.slice(detail.indexOf(':') + 1) }),
  }
}

export function redisQueueAdmin(ask: AskQueue, names: QueueNames): QueueAdmin {
  return queueAdmin({
    names: names.all,
    async read(queue, { segment, fromMs, toMs, limit, after }) {
      const [, number, member] = /^(\d{1,14})\.(.*)$/s.exec(after || '0.') ?? []
      if (number === undefined || member === undefined) throw badCursor()
      // A blocked member contains NUL, which a cursor must not.
      const cursor = [Number(number), member.replace(/ (?=\w{26}$)/, '\0')]
      const answer = await ask(queue, listScript, [segment, fromMs, toMs, limit, ...cursor])
      const [rows, nextNumber, nextMember] = answer as [Row[], number?, string?]
      const messages = rows.map(listedOf)
      if (nextMember === undefined) return { messages }
      return { messages, next: `${nextNumber}.${nextMember.replace('\0', ' ')}` }
    },
    find: async (queue, id) => ((await ask(queue, findScript, [id])) as Row[]).map(listedOf),
    async discard(queue, ids) {
      const run = async (...values: readonly string[]) =>
        (await ask(queue, discardScript, values)) as readonly [number, string]
      if (ids !== 'all') return (await run('ids', ...ids))[0]
      const [first, last] = await run('all')
      let all = first
      for (let gone = first; gone > 0; all += gone) [gone] = await run('all', last)
      return all
    },
    async pause(queue, isPaused) {
      await ask(queue, pauseScript, [isPaused ? 'pause' : 'resume'])
      await names.add(queue)
    },
    isPaused: async (queue) => (await ask(queue, pauseScript, ['read'])) === 1,
  })
}
