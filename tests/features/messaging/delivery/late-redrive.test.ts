import { expect, it } from 'vitest'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { inbox } from '../../../../src/features/messaging/inbox/inbox.ts'
import type { Handler } from '../../../../src/features/messaging/queue/handler.ts'
import { queue } from '../../../../src/features/messaging/queue/queue.ts'
import { topic } from '../../../../src/features/messaging/topic/topic.ts'
import { withDatabase } from '../outbox/fixture.ts'

it.each(['queue', 'topic'])('an inbox remembers the id of a dead letter of a %s', (kind) =>
  withDatabase(async ({ node, database }) => {
    const billed = inbox(node, 'billing', { retainMs: 60_000 })
    const isFirst = (id: string): boolean => database.transact((tx) => billed.first(tx, id))
    const calls: string[] = []
    const handle: Handler<string> = (id) => {
      calls.push(`${id} ${isFirst(id)}`)
      if (id === 'late') throw new Error('it failed after the commit')
    }
    const orders = kind === 'queue' ? queue<string>(node, 'orders') : topic<string>(node, 'orders')
    const source = 'group' in orders ? orders.group('billing') : orders
    source.consume(handle, { attemptsMax: 1 })
    await node.start()
    for (const id of ['done', 'late']) await orders.send(id, { id, key: 'k' })
    await sleep(node.runtime.timers, 200_000)
    await source.redrive('all')
    await sleep(node.runtime.timers, 1_000)
    expect(calls).toEqual(['done true', 'late true', 'late false'])
    expect(isFirst('done')).toBe(true)
  })(),
)
