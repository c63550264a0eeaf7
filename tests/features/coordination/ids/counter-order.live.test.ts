import { setImmediate } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import { counter } from '../../../../src/api/coordination.ts'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { holdfast } from '../../../../src/index.ts'
import { places } from '../../../orms/places.ts'

const { sqlite: _, ...servers } = places

for (const [engine, start] of Object.entries(servers)) {
  engineSuiteWith(describe, { controlled: true })(engine, `on ${engine}`, () => {
    test('the changes of a key apply in the order of the calls, across connections', async () => {
      const place = await start()
      const node = holdfast({ namespace: 'shop', otherwise: place.driver(), observe: [] })
      try {
        const stock = counter(node, 'stock')
        await stock.get('soap')
        const changes = []
        for (let round = 0; round < 100; round += 1) {
          changes.push(stock.add('soap', 3, round % 10 === 9 ? { id: `delivery-${round}` } : {}))
          await setImmediate()
          changes.push(stock.tryAdd('soap', -3, { min: 0 }))
        }
        expect(await Promise.all(changes)).toEqual(changes.map((_, at) => (at % 2 ? 0n : 3n)))
      } finally {
        await node.stop()
        await place.stop()
      }
    })
  })
}
