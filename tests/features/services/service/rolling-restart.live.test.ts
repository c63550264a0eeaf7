/** A rolling restart of two tiers of real processes, under calls of every kind that are never tried twice. */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { fileURLToPath } from 'node:url'
import { expect, it, onTestFinished } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { client, procedure, service, streamOf } from '../../../../src/api/services.ts'
import { holdfast } from '../../../../src/node/index.ts'

const program = fileURLToPath(new URL('relay-process.live-child.mjs', import.meta.url))
const front = service('front', {
  procedures: {
    ask: procedure<void, string[]>(),
    tell: procedure({ oneWay: true }),
    pipe: procedure({ input: streamOf<number>(), output: streamOf<number>() }),
  },
})

// Callers have 200 ms to hear that a process leaves, which a starved machine does not promise.
const fullRun = it.runIf(process.env.HOLDFAST_TEST_ENGINES === 'all')

fullRun(
  'RP-5: a rolling restart of all services loses no request, without retries',
  async () => {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-rolling-'))
    const file = join(folder, 'registry.db')
    const node = holdfast({ namespace: 'rolling', otherwise: sqlite(file), observe: [] })
    const children: ChildProcess[] = []
    let loading = true
    onTestFinished(async () => {
      loading = false
      for (const child of children) child.kill('SIGKILL')
      await node.stop({ drainMs: 0 })
      rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
    })
    const counts = { asked: 0, piped: 0, told: 0, heard: 0 }

    /** @returns stops it. */
    async function start(tier: string, incarnation: number): Promise<() => Promise<void>> {
      const child = spawn(process.execPath, [program, file, tier, `${tier}-${incarnation}`], {
        stdio: ['ignore', 'pipe', 'inherit'],
      })
      children.push(child)
      await once(child.stdout, 'data')
      return async () => {
        child.kill('SIGTERM')
        const [heard] = await once(child.stdout, 'data')
        counts.heard += Number(String(heard))
      }
    }

    const stops = { back: await start('back', 0), front: await start('front', 0) }
    const caller = client(node, front, { timeoutMs: 60_000, attemptsMax: 1 })
    const seen = new Set<string>()
    const failures: unknown[] = []
    async function lane(): Promise<void> {
      while (loading) {
        for (const name of await caller.ask()) seen.add(name)
        counts.asked += 1
        await caller.tell()
        counts.told += 1
        const items = await caller.pipe(Readable.from([1, 2, 3]))
        expect(await Readable.from(items).toArray()).toEqual([1, 2, 3])
        counts.piped += 1
      }
    }
    // A client that has only begun may not have its list yet.
    await expect.poll(() => caller.ask(), { timeout: 60_000 }).toEqual(['front-0', 'back-0'])
    const lanes = Array.from({ length: 16 }, () => lane().catch((error) => failures.push(error)))
    for (const incarnation of [1, 2]) {
      for (const tier of ['back', 'front'] as const) {
        const stopOld = stops[tier]
        stops[tier] = await start(tier, incarnation)
        const isUsed = () => seen.has(`${tier}-${incarnation}`) || failures.length > 0
        await expect.poll(isUsed, { timeout: 60_000 }).toBe(true)
        await stopOld()
      }
    }
    loading = false
    await Promise.all(lanes)
    await stops.front()
    await stops.back()
    process.stdout.write(`rolling restart: ${JSON.stringify(counts)}\n`)
    expect(failures).toEqual([])
    expect(counts.heard).toBe(counts.told)
  },
  240_000,
)
