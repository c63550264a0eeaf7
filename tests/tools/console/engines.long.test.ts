/** Every page of the console in a real browser, with the node on MySQL and its hot data on Redis. */
import { once } from 'node:events'
import { describe, expect, it, onTestFinished } from 'vitest'
import { election, lock } from '../../../src/api/coordination.ts'
import { cache } from '../../../src/api/data.ts'
import { mysql } from '../../../src/api/drivers/mysql.ts'
import { redis } from '../../../src/api/drivers/redis.ts'
import { queue } from '../../../src/api/messaging.ts'
import { policy, timeout } from '../../../src/api/resilience.ts'
import { engineSuiteWith, mysqlServer, redisServer } from '../../../src/api/testing/engines.ts'
import { saga } from '../../../src/api/transactions.ts'
import { dynamicRules, type HoldfastNode, holdfast, refuse } from '../../../src/index.ts'
import { openBrowser, openPage } from './browser.ts'
import { leaveWork, servedConsole } from './stored-work.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

/** By page, a text that it shows once it has read the store. */
const textByPage = {
  overview: 'The circuit of bank is forced open',
  jobs: 'send-invoice',
  workflows: 'fulfil-order',
  schedules: 'weekly-digest',
  workers: 'print-label',
  queues: 'labels',
  transactions: 'checkout',
  webhooks: /^No /,
  outboxes: /^No |holdfast-jobs/,
  'half-messages': /^No /,
  branches: /^No /,
  caches: 'prices',
  'read-models': /^No /,
  services: 'forced open',
  routes: /^No /,
  rules: 'circuit=open',
  shards: /^No /,
  compute: /^No /,
  traces: /^No /,
  logs: /^No /,
  processes: /Engines/,
  releases: /^No /,
  settings: 'Durability:',
  locks: 'invoice/42',
}

async function useFeatures(node: HoldfastNode): Promise<void> {
  const labels = queue(node, 'labels')
  labels.consume(() => refuse('the printer is offline'), { concurrency: 1 })
  const checkout = saga(node, 'checkout', { version: 1 }).step('pay', { run() {} })
  const prices = cache(node, 'prices', { freshMs: 60_000, load: async () => 1 })
  policy(node, 'bank', [timeout({ timeoutMs: 1_000 })])
  election(node, 'reports').lead(({ signal }) => once(signal, 'abort'))
  const rules = dynamicRules(node)
  await leaveWork(node, { isBroken: true })
  await labels.send('parcel')
  await checkout.run({}, { id: 'o-1' })
  await prices.get('soap')
  await lock(node, 'invoice').acquire('42')
  await rules.set('policy/bank', { circuit: 'open' })
}

engineSuite('mysql', 'the console on MySQL and Redis', () => {
  it.each([
    ['caches and limits', ['cache', 'rates']],
    ['also locks, queues and jobs', ['cache', 'rates', 'leases', 'registry', 'queues', 'jobs']],
  ])(
    'shows every page, with %s on Redis',
    async (_, hotPorts) => {
      const servers = await Promise.all([mysqlServer(), redisServer()])
      onTestFinished(() => Promise.all(servers.map((server) => server.stop())))
      const fast = redis(servers[1].url)
      const node = holdfast({
        namespace: 'billing',
        otherwise: mysql(servers[0].url),
        ...Object.fromEntries(hotPorts.map((port) => [port, fast])),
        observe: [],
      })
      const served = await servedConsole(node)
      onTestFinished(() => served.close())
      await useFeatures(node)
      const browser = await openBrowser()
      onTestFinished(() => browser.close())
      const { page, complaints } = await openPage(browser, served.url)
      page.setDefaultTimeout(60_000)
      const main = page.getByRole('main')

      for (const [name, text] of Object.entries(textByPage)) {
        await page.goto(`${served.url}#/${name}`)
        await page.locator(`nav [data-page=${name}][aria-current]`).waitFor()
        await main.getByText(text).locator('visible=true').first().waitFor()
        expect(await main.innerText(), name).not.toMatch(/cannot be read|undefined|NaN/)
      }
      await page.locator('[data-lock*=invoice]').getByRole('button', { name: 'Take away' }).click()
      await page.getByRole('dialog').getByRole('button', { name: 'Take away' }).click()
      await page.getByText(/was taken from/).waitFor()
      await page.goto(`${served.url}#/actions`)
      await main.getByText('on-call').waitFor()
      expect(complaints).toEqual([])
    },
    600_000,
  )
})
