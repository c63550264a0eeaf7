import { describe, expect, it } from 'vitest'
import { schedule } from '../../src/api/compute.ts'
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

it(
  'a namespace that imitates a stored key is refused',
  withNode(async ({ another }) => {
    for (const namespace of ['shop/3:pay', 'shop/3:pay/a', 'shop:rates}:a', 'shop:queue:a}'])
      expect(() => another({ namespace }), namespace).toThrow('stored key')
    for (const namespace of ['shop/42:eu', '{shop}:eu', 'shop:log'])
      await another({ namespace }).stop()
  }),
)

it(
  'a schedule whose weekday Quartz reads differently is refused',
  withNode(async ({ node }) => {
    const options = { cron: '0 0 9 ? * 2', timeZone: 'UTC', run() {} }
    expect(() => schedule(node, 'payroll', options)).toThrow('write names, such as MON-FRI')
  }),
)

describe('a port without an engine', () => {
  const shared = () => ({ ...sqlite('/shared.db'), name: 'redis' })

  it(
    'counts as shared only in the same file as the registry',
    withNode(async ({ another }) => {
      await using apart = another({ otherwise: undefined, registry: shared() })
      await using together = another({ otherwise: undefined, queues: sqlite('/q.db') })
      expect(await apart.sharedPort('records')).toBeUndefined()
      expect(await together.sharedPort('records')).toHaveProperty('put')
    }),
  )

  it(
    'is refused beside a shared engine, with the line to add',
    withNode(async ({ another }) => {
      await using node = another({ otherwise: undefined, queues: shared(), strict: false })
      await node.port('queues')
      const before = await node.port('leases').catch((error) => error)
      expect(before.code).toBe('configuration')
      expect(before.message).toMatch(/named for leases \(locks.*"leases: redis\(…\)"/)
      expect(before.message).not.toContain('holdfast move')
    }),
  )

  it(
    'is accepted if the local file was chosen, or nothing is shared',
    withNode(async ({ another }) => {
      for (const options of [
        { queues: shared() },
        { otherwise: undefined, queues: sqlite('/q.db') },
      ]) {
        const node = another(options)
        await expect(node.port('leases')).resolves.toBeDefined()
        await node.stop()
      }
    }),
  )
})
