/** This build and the previous release take turns on an aggregation that 0.5, which stored snapshots, has begun. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { onTestFinished, test } from 'vitest'
import { sessionWindow, sliding, tumbling } from '../../../src/api/compute.ts'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { topic } from '../../../src/api/messaging.ts'
import { holdfast } from '../../../src/node/index.ts'
import { childProcess, eventually } from '../../drivers/postgres/fixture.ts'
import { batchResult, lineOf, type Sale } from '../../scenarios/windows/batch-result.sim.ts'
import { entriesOf } from '../../scenarios/windows/windows.sim.ts'
import { builtRelease, previousRelease, releases } from '../stores.mjs'

const program = new URL('windows.live-child.mjs', import.meta.url)
const current = join(import.meta.dirname, '../../..')

test.each([
  tumbling({ sizeMs: 70 }),
  sliding({ sizeMs: 250, everyMs: 60 }),
  sessionWindow({ gapMs: 9 }),
])('$window keeps its totals through upgrades and rollbacks', async (window) => {
  const previous = builtRelease(previousRelease)
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-windows-'))
  const file = join(folder, 'shop.db')
  const node = holdfast({ namespace: 'shop', otherwise: sqlite(file), observe: [] })
  onTestFinished(async () => {
    await node.stop()
    rmSync(folder, { recursive: true })
  })
  const from = topic<Sale>(node, 'sales', { partitions: 2 })
  const sales: Sale[] = []
  const start = (build: string) => childProcess(program, build, file, JSON.stringify(window))

  async function serve(build: string, signal: NodeJS.Signals): Promise<void> {
    const more = Array.from({ length: 100 }, (_, index) => {
      const number = sales.length + index
      const at = 1_000 + 3 * number - ((number * 31) % 51)
      return { id: `${number}`, key: `k${number % 3}`, at, cents: number }
    })
    sales.push(...more)
    await from.sendAll(more.map((payload) => ({ payload, id: payload.id })))
    const { child, said } = start(build)
    await said(new RegExp(`committed ${sales.length}\\b`))
    child.kill(signal)
    if (signal === 'SIGTERM') await said(/ended/)
  }

  await serve(builtRelease(releases[0.5]), 'SIGKILL')
  await serve(current, 'SIGTERM')
  await serve(previous, 'SIGTERM')
  await serve(current, 'SIGKILL')
  const waiting = start(previous)
  await from.send({ id: 'closing', key: 'k0', at: 1e8, cents: 0 })
  const results = async () =>
    (await entriesOf(await node.port('logs'), 'revenue'))
      .map(({ body }) => lineOf(JSON.parse(body)))
      .sort()
  await eventually(results).toEqual(batchResult(window, sales))
  waiting.child.kill('SIGTERM')
  await waiting.said(/ended/)
})
