/** What runs by itself in several replicas of an application: cron jobs and consumers, from start to shutdown. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Type } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { Cron, ScheduleModule, SchedulerRegistry } from '@nestjs/schedule'
import { type HoldfastNode, holdfast } from 'holdfast'
import { cronCoordinator, type ScheduledRun } from 'holdfast/compute'
import { sqlite } from 'holdfast/drivers/sqlite'
import { health } from 'holdfast/hono'
import { queue } from 'holdfast/messaging'
import { Consume, HOLDFAST_NODE, HoldfastModule, RunOnce } from 'holdfast/nestjs'
import { Hono } from 'hono'
import cron from 'node-cron'
import { afterAll, expect, it } from 'vitest'
import { decorate } from './frameworks.ts'

const folder = mkdtempSync(join(tmpdir(), 'holdfast-replicas-'))
afterAll(() => rmSync(folder, { recursive: true }))
const patiently = { timeout: 120_000 }
const replica = () =>
  holdfast({ namespace: 'web', otherwise: sqlite(join(folder, 'web.db')), observe: [] })

function application(node: HoldfastNode, provider: Type, cronJobs = true) {
  const imports = [
    ScheduleModule.forRoot({ cronJobs }),
    HoldfastModule.forRoot({ node, drainMs: 120_000 }),
  ]
  const root = { module: class {}, imports, providers: [provider] }
  return NestFactory.createApplicationContext(root, { logger: false, abortOnError: false })
}

it('JS-2: of three NestJS replicas one runs each due time, and the last goes on alone', async () => {
  class Reports {
    readonly runs: string[] = []
    send({ id }: ScheduledRun) {
      this.runs.push(id)
    }
  }
  decorate(Reports.prototype, 'send', RunOnce('reports'), Cron('* * * * * *'))
  const apps = await Promise.all([1, 2, 3].map(() => application(replica(), Reports)))
  const runs = apps.map((app) => app.get(Reports).runs)
  expect(apps[0]?.get(SchedulerRegistry).getCronJobs().size).toBe(0)
  await expect.poll(() => runs.flat().length, patiently).toBeGreaterThan(1)
  await Promise.all(apps.slice(1).map((app) => app.close()))
  const before = runs.flat().length
  await expect.poll(() => runs.flat().length, patiently).toBeGreaterThan(before)
  await apps[0]?.close()
  expect(new Set(runs.flat()).size).toBe(runs.flat().length)

  const withoutJobs = await application(replica(), Reports, false)
  expect(withoutJobs.get(HOLDFAST_NODE).findPart('schedule', 'reports')).toBeUndefined()
  await withoutJobs.close()
})

it('RunOnce below Cron is refused by name', () => {
  const reports = { send() {} }
  expect(() => decorate(reports, 'send', Cron('* * * * *'), RunOnce('r'))).toThrow('@Cron below it')
})

it('a NestJS shutdown waits for the message in work, and then stops the node', async () => {
  const node = replica()
  const mails = queue<string>(node, 'mails', {})
  const happened: string[] = []
  class Mailer {
    finish = () => {}
    async send(mail: string) {
      happened.push(mail)
      await new Promise<void>((resolve) => {
        this.finish = resolve
      })
      happened.push('sent')
    }
    onModuleDestroy = () => void setTimeout(this.finish, 50)
    beforeApplicationShutdown = () => happened.push(`node stopped: ${node.signal.aborted}`)
  }
  decorate(Mailer.prototype, 'send', Consume(mails, { concurrency: 1, ttlMs: 600_000 }))
  const app = await application(node, Mailer)
  await mails.send('hello')
  await expect.poll(() => happened, patiently).toEqual(['hello'])
  await app.close()
  expect(happened).toEqual(['hello', 'sent', 'node stopped: false'])
  expect(node.signal.aborted).toBe(true)
})

it('JS-2: of three replicas with node-cron one runs each due time', async () => {
  const nodes = [1, 2, 3].map(replica)
  const runs: number[] = []
  const tasks = nodes.map((node) => {
    const options = { name: 'reports', distributed: true, runCoordinator: cronCoordinator(node) }
    return cron.schedule('* * * * * *', ({ date }) => runs.push(date.getTime()), options)
  })
  await expect.poll(() => new Set(runs).size, patiently).toBeGreaterThan(1)
  await Promise.all(tasks.map((task) => task.destroy()))
  await Promise.all(nodes.map((node) => node.stop()))
  expect(new Set(runs).size).toBe(runs.length)
})

it('a node is ready only between start and stop, and alive while it drains', async () => {
  const node = replica()
  const app = new Hono().use(health(node))
  const probes = () =>
    Promise.all(['/healthz', '/readyz'].map(async (path) => (await app.request(path)).status))
  expect(await probes()).toEqual([200, 503])
  await node.start()
  expect(await probes()).toEqual([200, 200])
  const stopping = node.stop()
  expect(await probes()).toEqual([200, 503])
  await stopping
})
