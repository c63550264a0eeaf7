import { describe, expect, it } from 'vitest'
import {
  type LoggerTarget,
  logger,
  type Observer,
  span,
  tellAll,
} from '../../../src/api/observability.ts'
import { withNode } from '../../../src/testing/with-node.ts'

/** Writes down what it is called with, as pino would. */
function recording(levels: readonly string[]): { calls: unknown[]; target: LoggerTarget } {
  const calls: unknown[] = []
  const method = (level: string) => (fields: object, text: string) =>
    void calls.push([level, fields, text])
  const target = Object.fromEntries(levels.map((level) => [level, method(level)]))
  return { calls, target: { info: method('info'), ...target } }
}

describe('logger()', () => {
  it('calls the method of the level, with fields and a sentence', () => {
    const { calls, target } = recording(['debug', 'warn', 'error'])
    const { event } = logger(target)
    event('leaseEvicted', { name: 'a' })
    event('cacheWarmed', { keys: 1 })
    expect(calls).toEqual([
      ['warn', { event: 'leaseEvicted', name: 'a' }, expect.stringMatching(/^a: an operator/)],
      ['info', { event: 'cacheWarmed', keys: 1 }, 'cacheWarmed keys=1'],
    ])
  })

  it('a logger with fewer methods gets all by info; one that is not interested is spared', () => {
    const { calls, target } = recording([])
    logger(target).event('leaseEvicted')
    logger({ ...target, isLevelEnabled: () => false }).event('leaseEvicted')
    expect(calls).toHaveLength(1)
    expect(() => logger(null as never)).toThrow('logger() got no logger')
  })

  it('a console gets the text first', () => {
    const { calls, target } = recording(['warn'])
    logger({ ...target, table() {} } as never).event('leaseEvicted', { name: 'a' })
    expect(calls).toEqual([
      ['warn', expect.stringMatching(/^a: /), { event: 'leaseEvicted', name: 'a' }],
    ])
  })
})

describe('observers', () => {
  it('one that throws harms neither the work nor the others', () => {
    const heard: string[] = []
    const broken = (): void => {
      throw new Error('disk full')
    }
    const all = tellAll([
      { event: broken, count: broken, measure: broken },
      { event: (name, fields) => void heard.push(`${name} ${fields?.error ?? ''}`) },
    ])
    all.event('leaseLost', {})
    all.count('leasesLost')
    all.measure('callMs', 1)
    const failure = 'observerFailed Error: disk full'
    expect(heard).toEqual([failure, 'leaseLost ', failure, failure])
  })

  it("a span of the user's own goes to the node's observers", async () => {
    const spans: unknown[] = []
    const traced: Observer['span'] = async (name, _options, work) => {
      const result = await work({ traceparent: 'tp', set: (...set) => void spans.push(set) })
      spans.push([name, result])
      return result
    }
    await withNode(
      async ({ node }) => {
        const priced = await span(node, 'price order', async ({ set, traceparent }) => {
          set('items', 3)
          return traceparent
        })
        expect(priced).toBe('tp')
      },
      { observe: [{ span: traced }] },
    )()
    expect(spans).toEqual([
      ['items', 3],
      ['price order', 'tp'],
    ])
  })
})
