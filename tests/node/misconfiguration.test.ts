import { describe, expect, it } from 'vitest'
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import { retry } from '../../src/api/resilience.ts'
import { eventRecorder } from '../../src/testing/event-recorder.ts'
import { withNode } from '../../src/testing/with-node.ts'

describe('an unknown option', () => {
  it.each([
    ['lease', 'did you mean "leases"?'],
    ['locks', 'did you mean "leases"?'],
    ['observers', 'did you mean "observe"?'],
    ['frobnicate', 'its options are namespace, '],
  ])('%s is an error with advice, and a warning with strict: false', (option, advice) =>
    withNode(async ({ another }) => {
      const { events, observer } = eventRecorder()
      await another({ [option]: 1, strict: false, observe: [observer] }).stop()
      expect(events).toMatchObject([
        { name: 'optionUnknown', option, message: expect.stringContaining(advice) },
      ])
      expect(() => another({ [option]: 1 })).toThrow(advice)
    })(),
  )

  it(
    'is reported once, and not while it is undefined',
    withNode(async ({ another }) => {
      const { events, observer } = eventRecorder()
      const node = another({ observe: [observer], strict: false, lease: undefined })
      await node.stop({ drain_ms: 1 })
      await node.stop({ drain_ms: 1 })
      expect(events).toMatchObject([{ option: 'drain_ms', suggestion: 'drainMs' }])
    }),
  )
})

it('a function without a node refuses an unknown option when it is called', () => {
  expect(() => retry({ attemptsMax: 2, idempotant: true })).toThrow('did you mean "idempotent"?')
})

describe('a port without an engine', () => {
  const shared = () => ({ ...sqlite('/shared.db'), name: 'redis' })

  it(
    'counts as shared only in the same file as the registry, and asking reports nothing about it',
    withNode(async ({ another }) => {
      const { events, observer } = eventRecorder()
      const options = { otherwise: undefined, observe: [observer] }
      const apart = another({ ...options, registry: shared() })
      const together = another({ ...options, queues: shared() })
      expect(await apart.sharedPort('records')).toBeUndefined()
      expect(await together.sharedPort('records')).toHaveProperty('put')
      expect(events).toMatchObject([{ name: 'portFellBack', port: 'registry' }])
      await Promise.all([apart.stop(), together.stop()])
    }),
  )

  it(
    'warns once beside a shared engine, and is refused on a strict node',
    withNode(async ({ another }) => {
      const { events, observer } = eventRecorder()
      const node = another({ otherwise: undefined, queues: shared(), observe: [observer] })
      for (const port of ['queues', 'leases', 'leases']) await node.port(port)
      expect(events).toMatchObject([{ name: 'portFellBack', port: 'leases', engine: 'redis' }])
      const strict = another({ otherwise: undefined, queues: shared(), strict: true })
      await expect(strict.port('leases')).rejects.toThrow(/no engine is named for leases \(locks/)
      await Promise.all([node.stop(), strict.stop()])
    }),
  )

  it(
    'is quiet if the local file was chosen, or nothing is shared',
    withNode(async ({ another }) => {
      for (const options of [
        { queues: shared() },
        { otherwise: undefined, queues: sqlite('/q.db') },
      ]) {
        const node = another({ ...options, strict: true })
        await expect(node.port('leases')).resolves.toBeDefined()
        await node.stop()
      }
    }),
  )
})
