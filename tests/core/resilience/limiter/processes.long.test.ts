/** A shared limit over four processes, while they are killed and their store is killed and starts again. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { engineSuiteWith, postgresServer, redisServer } from 'holdfast/testing/engines'
import { describe, expect, it, onTestFinished } from 'vitest'
import { projectFolder, until } from '../../../examples/shop/running-shop.ts'

type Grant = readonly [askedMs: number, heardMs: number]

/** The bucket takes ten seconds to fill, so a store that forgot it shows. */
const rate = { count: 20, everyMs: 1_000, burst: 200 }
const engineSuite = engineSuiteWith(describe, { controlled: true })

/** By how much the worst window exceeds burst + rate × time. A grant counts where it surely lies inside. */
function excess(grants: readonly Grant[]): number {
  const byEnd = grants.toSorted((one, other) => one[1] - other[1])
  // Both clocks are read in whole milliseconds.
  const allowed = (ms: number) => rate.burst + ((ms + 2) * rate.count) / rate.everyMs
  const worstFrom = ([fromMs]: Grant) =>
    Math.max(
      ...byEnd
        .filter(([requestedMs]) => requestedMs >= fromMs)
        .map(([, toMs], index) => index + 1 - allowed(toMs - fromMs)),
    )
  return Math.max(...grants.map(worstFrom))
}

async function history(
  engine: string,
  url: string,
  restart?: () => Promise<void>,
): Promise<Grant[]> {
  const grants: Grant[] = []
  function taker() {
    const program = join(projectFolder, 'tests/core/resilience/limiter/taker.live-child.mjs')
    const child = spawn(process.execPath, [program, JSON.stringify({ engine, url, rate })], {
      stdio: ['pipe', 'pipe', 'inherit'],
    })
    const closed = once(child, 'close')
    const own = { granted: 0, kill: () => child.kill('SIGKILL') && closed }
    createInterface(child.stdout).on('line', (line) => {
      own.granted += 1
      grants.push(JSON.parse(line))
    })
    return own
  }
  const takers = [taker(), taker(), taker(), taker()]
  async function allGranted(more: number): Promise<void> {
    const count = grants.length + more
    for (const one of takers) one.granted = 0
    const isDone = () => grants.length >= count && takers.every(({ granted }) => granted > 0)
    await until('grants in all four processes', () => isDone() || undefined, 180_000)
  }
  try {
    await allGranted(rate.burst + 10)
    for (const fault of [undefined, restart]) {
      await takers.shift()?.kill()
      takers.push(taker())
      await fault?.()
      await allGranted(10)
    }
    return grants
  } finally {
    await Promise.all(takers.map((one) => one.kill()))
  }
}

it('RT-1: on SQLite no window has more than burst + rate × time, through kills', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'takers-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  expect(excess(await history('sqlite', join(folder, 'rates.db')))).toBeLessThanOrEqual(0)
})

it('the checker finds a bucket that was forgotten (negative control)', () => {
  const burstAt = (ms: number) => Array.from({ length: rate.burst }, (): Grant => [ms, ms])
  expect(excess([...burstAt(0), ...burstAt(10_000)])).toBeLessThanOrEqual(0)
  expect(excess([...burstAt(0), ...burstAt(9_900)])).toBeGreaterThan(0)
})

engineSuite('redis', 'four processes on Redis', () => {
  it('RT-1, RT-3: no window has more, through kills of processes and of the server', async () => {
    await using server = await redisServer({ appendfsync: 'always' })
    const grants = await history('redis', server.url, () =>
      server.kill().then(() => server.restart()),
    )
    expect(excess(grants)).toBeLessThanOrEqual(0)
  })
})

engineSuite('postgres', 'four processes on Postgres', () => {
  it('RT-1, RT-3: no window has more, but for what a crash of the server takes back', async () => {
    await using server = await postgresServer()
    let crashMs = 0
    const grants = await history('postgres', server.url, async () => {
      await server.kill()
      crashMs = Date.now()
      await server.restart()
    })
    // Grants do not wait for the disk (`capabilities.forgets`), so a window over the crash can have one burst more.
    expect(excess(grants.filter(([, heardMs]) => heardMs <= crashMs))).toBeLessThanOrEqual(0)
    expect(excess(grants.filter(([requestedMs]) => requestedMs >= crashMs))).toBeLessThanOrEqual(0)
    expect(excess(grants)).toBeLessThanOrEqual(rate.burst)
  })
})
