/** What a node in a replica tells its agent, over a real socket. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished, vi } from 'vitest'
import { lock } from '../../../../src/api/coordination.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { job, workflow } from '../../../../src/api/jobs.ts'
import { queue, topic } from '../../../../src/api/messaging.ts'
import { saga } from '../../../../src/api/transactions.ts'
import { nodeRuntime } from '../../../../src/core/runtime/nodejs/node-runtime.ts'
import { receiveWorkReports } from '../../../../src/features/workloads/agent/replica-runner.ts'
import { holdfast } from '../../../../src/index.ts'

it('a node reports each kind of work while it waits, and nothing afterwards', async () => {
  await using agentRuntime = nodeRuntime()
  const reports = await receiveWorkReports(agentRuntime)
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-work-'))
  vi.stubEnv('HOLDFAST_AGENT_PORT', String(reports.port))
  const node = holdfast({ namespace: 'shop', otherwise: sqlite(join(folder, 'db')), observe: [] })
  vi.unstubAllEnvs()
  onTestFinished(() => node.stop({ drainMs: 0 }).then(() => rmSync(folder, { recursive: true })))
  const waiting: (() => void)[] = []
  const work = () => new Promise<void>((resolve) => waiting.push(resolve))
  const [mail, events, bill] = [queue(node, 'mail'), topic(node, 'events'), job(node, 'bill')]
  mail.consume(work)
  events.group('audit').consume(work)
  bill.consume(work)
  const ship = workflow(node, 'ship', (_, flow) => flow.step('pack', work))
  const order = saga(node, 'order').step('pay', { run: work, compensate() {} })
  await node.start()
  await Promise.all([
    mail.send({}),
    events.send({}),
    bill.begin({}),
    ship.begin({}),
    order.begin({}),
  ])
  const locked = lock(node, 'stock').run('a', work)
  const patient = { timeout: 30_000 }
  await expect.poll(() => [waiting.length, reports.inFlight()], patient).toEqual([6, 6])
  for (const finish of waiting) finish()
  await locked
  await expect.poll(reports.inFlight, patient).toBe(0)
})
