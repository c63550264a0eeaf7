import { describe, expect, it } from 'vitest'
import { eventLines } from '../../../src/core/observability/event-lines.ts'

const lines = () => eventLines(() => Date.UTC(2026, 11, 17))
const failed = (id: number, queue = 'orders') => ({ queue, id, error: 'refused' })

describe('lines for people', () => {
  it('only warnings and errors are lines, with time and level', () => {
    const { line } = lines()
    expect(line('leaseAcquired', { name: 'a' })).toBeUndefined()
    expect(line('cacheWarmed')).toBeUndefined()
    expect(line('messageFailed', failed(1))).toBe(
      '2026-12-17T00:00:00.000Z holdfast warn: orders: message 1 failed: refused',
    )
  })

  it('of many equal ones five are written and the rest counted, for each queue by itself', () => {
    const { line, takeSummaries } = lines()
    const written = Array.from({ length: 42 }, (_, id) => line('messageFailed', failed(id)))
    expect(written.filter(Boolean)).toHaveLength(5)
    expect(line('messageFailed', failed(1, 'mails'))).toBeDefined()
    expect(takeSummaries()).toEqual([
      '2026-12-17T00:00:00.000Z holdfast warn: … 37 more like this (messageFailed orders) in the last 10 s',
    ])
    expect(takeSummaries()).toEqual([])
    expect(line('messageFailed', failed(1))).toBeDefined()
  })

  it('a dead letter is not hidden behind many retries, and a refusal of the business is no warning', () => {
    const { line } = lines()
    for (let id = 0; id < 100; id++) line('messageFailed', { ...failed(id), retryMs: 1_000 })
    expect(line('messageFailed', { ...failed(7), next: 'dead letter' })).toContain(
      'holdfast error: orders: message 7 failed: refused; next: dead letter',
    )
    expect(line('sagaStepFailed', { saga: 'order', ending: 'refused' })).toBeUndefined()
    expect(line('sagaStepFailed', { saga: 'order', ending: 'failed' })).toBeDefined()
  })

  it('names made from data cannot flood either', () => {
    const { line, takeSummaries } = lines()
    let written = 0
    for (let key = 0; key < 100_000; key++) {
      if (line('leaseEvicted', { name: `invoice/${key}` }) !== undefined) written += 1
    }
    expect(written).toBe(55)
    expect(takeSummaries()).toEqual([expect.stringContaining('… 99945 more of other kinds')])
  })
})
