/**
 * A backlog of 200 kB messages that is larger than its consumer's heap, on every engine of `brokers.mjs`.
 */
import { once } from 'node:events'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { queue, topic } from '../../../../src/api/messaging.ts'
import * as kit from '../../../../src/api/testing/engines.ts'
import { brokers } from './brokers.mjs'
import { childProcess, connected, newAddress } from './fixture.ts'

const engineSuite = kit.engineSuiteWith(describe, { controlled: true })
const count = 1_000
const text = 'x'.repeat(200_000)

for (const [name, broker] of Object.entries(brokers)) {
  engineSuite(broker.start ? (name as kit.EngineName) : [], `a large backlog on ${name}`, () => {
    let server: kit.EngineServer | undefined
    beforeAll(async () => {
      server = await broker.start?.(kit)
    })
    afterAll(() => server?.stop())

    test.each(Object.keys(broker.carries))(
      'of a %s fits in a heap of 160 MB',
      async (kind) => {
        const address = newAddress(name, server?.url)
        const { node } = await connected(address)
        const documents =
          kind === 'topic'
            ? topic(node, 'documents', { partitions: 300 })
            : queue(node, 'documents')
        for (let first = 0; first < count; first += 20) {
          const numbers = Array.from({ length: 20 }, (_, index) => first + index)
          await documents.sendAll(numbers.map((number) => ({ payload: { number, text } })))
        }
        const child = childProcess('backlog', { address, kind, count }, [
          '--max-old-space-size=160',
        ])
        onTestFinished(() => void child.kill('SIGKILL'))
        child.stdout.pipe(process.stdout)
        expect(await once(child, 'exit')).toEqual([0, null])
      },
      600_000,
    )
  })
}
