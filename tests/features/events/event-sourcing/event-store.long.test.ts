import { describe, expect, onTestFinished, test } from 'vitest'
import { mariadb } from '../../../../src/api/drivers/mariadb.ts'
import { mysql } from '../../../../src/api/drivers/mysql.ts'
import { engineSuiteWith, mariadbServer, mysqlServer } from '../../../../src/api/testing/engines.ts'
import { aggregate } from '../../../../src/features/events/event-sourcing/aggregate.ts'
import type { PublishedEvent } from '../../../../src/features/events/event-sourcing/publisher.ts'
import { topic } from '../../../../src/features/messaging/topic/topic.ts'
import { holdfast } from '../../../../src/node/index.ts'
import { childProcess } from '../../../drivers/postgres/fixture.ts'
import { eventStoreCases } from './event-store-cases.ts'

engineSuiteWith(describe, { controlled: true })('mysql', 'on MySQL', () => {
  const serverUrl = eventStoreCases(mysqlServer, mysql)

  test('CQ-2: after a publisher is killed, a group gets each event once and in order', async () => {
    const node = holdfast({ namespace: 'killed', otherwise: mysql(serverUrl()), observe: [] })
    onTestFinished(() => node.stop({ drainMs: 0 }))
    const counters = aggregate(node, 'counter', { initial: 0, apply: (_, n: number) => n })
    const got = { ann: [] as unknown[], bob: [] as unknown[] }
    const expected = Array.from({ length: 150 }, (_, at) => at + 1)
    for (const n of expected)
      await Promise.all(Object.keys(got).map((key) => counters.run(key, () => [n])))
    await childProcess(new URL('publisher.live-child.mjs', import.meta.url), serverUrl()).said(
      /sent/,
    )
    const numbers = topic<PublishedEvent<number>>(node, 'numbers')
    numbers.group('all').consume(({ key, event }) => void got[key].push(event))
    counters.publish(numbers)
    await node.start()
    await expect.poll(() => got, { timeout: 90_000 }).toEqual({ ann: expected, bob: expected })
  })
})

engineSuiteWith(describe, { controlled: true })('mariadb', 'on MariaDB', () => {
  eventStoreCases(mariadbServer, mariadb)
})
