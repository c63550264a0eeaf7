import { expect, it } from 'vitest'
import {
  createRestartBackoff,
  restartLimits,
} from '../../../../src/features/workloads/agent/restart-backoff.ts'

const quick = (atMs: number) => ({ atMs, livedMs: 10, onPurpose: false })

it('rests longer after each quick death, up to a maximum', () => {
  const policy = createRestartBackoff()
  const pauses = Array.from({ length: 8 }, (_, index) => policy.onExit(quick(index)).pauseMs)
  expect(pauses).toEqual([100, 200, 400, 800, 1_600, 3_200, 5_000, 5_000])
})

it('begins again after a steady life', () => {
  const policy = createRestartBackoff()
  for (let index = 0; index < 5; index++) policy.onExit(quick(index))
  const steady = { atMs: 50_000, livedMs: restartLimits.steadyMs + 1, onPurpose: false }
  expect(policy.onExit(steady).pauseMs).toBe(restartLimits.baseMs)
})

it('quarantines a crash loop, and not the victim of an operator', () => {
  const policy = createRestartBackoff()
  const own = Array.from({ length: restartLimits.loopDeaths }, (_, index) =>
    policy.onExit(quick(index)),
  )
  expect(own.map(({ quarantined }) => quarantined)).toEqual([
    ...Array.from({ length: restartLimits.loopDeaths - 1 }, () => false),
    true,
  ])
  const victim = createRestartBackoff()
  for (let index = 0; index < 100; index++) {
    const rest = victim.onExit({ atMs: index, livedMs: 10, onPurpose: true })
    expect(rest).toEqual({ pauseMs: restartLimits.baseMs, quarantined: false })
  }
})
