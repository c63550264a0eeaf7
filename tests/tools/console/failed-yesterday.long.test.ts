/**
 * In a real browser, an operator finds a job that failed yesterday among 100,000, copies its stack and retries it.
 */
import { Redis } from 'ioredis'
import pg from 'pg'
import { describe, expect, it, onTestFinished } from 'vitest'
import { postgres } from '../../../src/api/drivers/postgres.ts'
import { redis } from '../../../src/api/drivers/redis.ts'
import { job } from '../../../src/api/jobs.ts'
import { engineSuiteWith, postgresServer, redisServer } from '../../../src/api/testing/engines.ts'
import { openBrowser, openPage } from './browser.ts'
import { nodeOn, servedConsole } from './stored-work.ts'

const count = 100_000
const wanted = 'invoice-61357'

/** The store's clock dates a job, so `backdate` rewrites what the store has. */
const engines = {
  async redis() {
    const server = await redisServer()
    const client = new Redis(server.url)
    async function backdate(atMs) {
      const [key] = await client.keys(`*:job:${wanted}`)
      const index = key.replace(`job:${wanted}`, 'at:failed')
      const changed = await client.zscore(index, wanted)
      await client.hset(key, 'r', (await client.hget(key, 'r')).replaceAll(changed, atMs))
      await client.zadd(index, atMs, wanted)
    }
    return { server, driver: () => redis(client), backdate, close: () => client.quit() }
  },
  async postgres() {
    const server = await postgresServer()
    const pool = new pg.Pool({ connectionString: server.url })
    const backdate = (atMs) =>
      pool.query('update holdfast_job set changed = $1 where id = $2', [atMs, wanted])
    return { server, driver: () => postgres(pool), backdate, close: () => pool.end() }
  },
}

/** One in twenty fails, and the application has stopped at the end. */
async function fill(node): Promise<void> {
  const sending = job(node, 'send-invoice')
  function send(number) {
    if (number % 20 === 17) throw new RangeError(`invoice ${number} has no lines`)
  }
  sending.consume(send, { concurrency: 500, attemptsMax: 1 })
  await node.start()
  for (let from = 0; from < count; from += 1_000) {
    const numbers = Array.from({ length: 1_000 }, (_, at) => from + at)
    await sending.beginAll(numbers.map((input) => ({ input, id: `invoice-${input}` })))
  }
  const ended = { completed: 95_000, failed: 5_000 }
  await expect
    .poll(() => sending.stats(), { timeout: 400_000, interval: 1_000 })
    .toMatchObject(ended)
  await node.stop()
}

for (const [engine, start] of Object.entries(engines)) {
  engineSuiteWith(describe, { controlled: true })(engine, `the console on ${engine}`, () => {
    it('finds, copies and retries in five actions', { timeout: 600_000 }, async () => {
      const { server, driver, backdate, close } = await start()
      onTestFinished(() => server.stop())
      onTestFinished(close)
      await fill(nodeOn(driver()))
      const today = new Date()
      await backdate(
        new Date(today.getFullYear(), today.getMonth(), today.getDate() - 1, 12).getTime(),
      )
      const served = await servedConsole(nodeOn(driver()))
      onTestFinished(served.close)
      const browser = await openBrowser()
      onTestFinished(() => browser.close())
      const { page, complaints } = await openPage(browser, served.url)
      await page.context().grantPermissions(['clipboard-read', 'clipboard-write'])
      const button = (name) => page.getByRole('button', { name, exact: true })

      await page.getByRole('link', { name: '5,000 failed jobs in send-invoice' }).click()
      await button('Yesterday').click()
      await page.getByRole('link', { name: wanted }).click()
      await button('Copy stack').click()
      await button('Retry').click()

      await page.getByText(`Retry is requested for job ${wanted}.`).waitFor()
      expect(await page.evaluate(() => navigator.clipboard.readText())).toMatch(
        /^RangeError: invoice 61357 has no lines\n +at send .*failed-yesterday/,
      )
      const app = nodeOn(driver())
      onTestFinished(() => app.stop())
      const sending = job(app, 'send-invoice')
      sending.consume(() => 'sent')
      await app.start()
      expect(await sending.wait(wanted)).toEqual({ status: 'completed', result: 'sent' })

      // An operator who knows only the id searches for it.
      await page.keyboard.press('Control+k')
      await page.getByRole('searchbox', { name: 'Name or id' }).fill('invoice-17')
      await page.keyboard.press('Enter')
      await page.getByText('RangeError: invoice 17 has no lines').last().waitFor()
      expect(complaints).toEqual([])
    })
  })
}
