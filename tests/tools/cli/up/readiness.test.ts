import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { subscribers } from '../../../../src/core/runtime/notifier.ts'
import { waitUntilReady } from '../../../../src/tools/cli/up/readiness.ts'
import type { InstanceStatus } from '../../../../src/tools/cli/up/supervised-process.ts'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

function startWaiting(timeoutMs?: number) {
  const instances = ['order-1', 'office-1'].map(
    (instance, pid) => ({ instance, pid, state: 'starting', restarts: 0 }) as InstanceStatus,
  )
  const changes = subscribers()
  const lines: string[] = []
  let outcome = 'waiting'
  waitUntilReady({
    statuses: () => instances,
    subscribe: changes.add,
    log: (line) => lines.push(line),
    timeoutMs,
  }).then(
    () => (outcome = 'ended'),
    (error) => (outcome = error.message),
  )
  return {
    lines,
    change(index: number, status: Partial<InstanceStatus>) {
      Object.assign(instances[index] ?? {}, status)
      changes.notify()
    },
    outcomeAfter: (ms: number) => vi.advanceTimersByTimeAsync(ms).then(() => outcome),
  }
}

const crashed = { state: 'resting', pid: null, lastExit: 'exit 1' } as const

it('waits for a live process without a deadline, and names it', async () => {
  const { lines, change, outcomeAfter } = startWaiting()
  change(0, { state: 'ready' })
  expect(await outcomeAfter(3_600_000)).toBe('waiting')
  expect(lines.at(-1)).toBe('still waiting after 3600 s for office-1 (starting, pid 1)')
  change(1, { state: 'ready' })
  expect(await outcomeAfter(0)).toBe('ended')
  lines.length = 0
  await outcomeAfter(3_600_000)
  expect(lines).toEqual([])
})

it('gives up after --ready-ms', async () => {
  expect(await startWaiting(500).outcomeAfter(500)).toMatch(/^not ready after 500 ms.*order-1/)
})

it('gives up at once on a quarantined process', async () => {
  const { change, outcomeAfter } = startWaiting()
  change(0, { ...crashed, state: 'quarantined' })
  expect(await outcomeAfter(0)).toMatch(/^does not start: order-1 \(quarantined, last exit 1\)/)
})

it('gives up on a slow crash loop, but not while another process is in its first start', async () => {
  const { change, outcomeAfter } = startWaiting()
  change(0, { ...crashed, restarts: 50 })
  change(1, { state: 'ready' })
  expect(await outcomeAfter(0)).toBe('waiting')
  change(0, { restarts: 100 })
  expect(await outcomeAfter(0)).toBe('does not start: order-1 (resting, last exit 1)')
})

it('says no more once the system is being stopped', async () => {
  const { lines, change, outcomeAfter } = startWaiting()
  change(1, { state: 'stopping' })
  expect([await outcomeAfter(60_000), lines]).toEqual(['ended', []])
})
