/** One order of the shop is one trace, from the browser to the last consumer: in the console, and in Zipkin. */
import { afterEach, describe, expect, it, onTestFinished } from 'vitest'
import { engineSuiteWith, zipkinServer } from '../../../../src/api/testing/engines.ts'
import {
  assemble,
  type TracePart,
} from '../../../../src/tools/console/page/traces/assembled-trace.ts'
import { type RunningShop, shops, until } from '../../../examples/shop/running-shop.ts'
import { openBrowser, openPage } from '../../../tools/console/browser.ts'
import { browserSpan, traceId, traceparent } from './fixture.ts'

const { startShop, close } = shops()
afterEach(close)

const services = ['account', 'gateway', 'inventory', 'order', 'payment']
const tracedShop = (environment = {}) =>
  startShop({
    flags: ['--instances', 'order=1,inventory=1'],
    environment: { HOLDFAST_SHOP_OBSERVE: 'traces', ...environment },
  })

/** The customer has no account, so the order passes all services, is turned back, and ends with a letter. */
function place(shop: RunningShop): Promise<string> {
  const order = { userId: 'stranger', items: [{ sku: 'sku-001', quantity: 1 }] }
  const headers = { 'idempotency-key': 'traced', traceparent }
  return until(
    'the order',
    async () =>
      (await shop.post<{ orderId?: string }>('/api/orders', order, headers)).body?.orderId,
  )
}

function recorded(shop: RunningShop) {
  async function partsOf(instance: string): Promise<TracePart[]> {
    const request = { instance, name: 'traces/read', input: [traceId], timeoutMs: 60_000 }
    const { body } = await shop.post<{ output?: TracePart[] }>('/api/console/ask', request)
    return (body.output ?? []).map((part) => ({ ...part, instance }))
  }
  return until('the whole trace', async () => {
    const parts = await Promise.all(services.map((service) => partsOf(`${service}-1`)))
    const trace = assemble(traceId, parts.flat())
    const hasLetter = trace?.rows.some(({ name }) => name === 'process letters')
    return hasLetter && !trace?.isOpen && !trace?.hasGaps ? trace : undefined
  })
}

it('S58: the console finds an order by its id and shows it across five processes', async () => {
  const shop = await tracedShop()
  const orderId = await place(shop)
  await shop.untilEnded(orderId)
  const { rows, processes } = await recorded(shop)
  expect(processes).toBe(5)
  expect(rows[0]).toMatchObject({ name: 'POST /api/orders', parentId: browserSpan })

  const browser = await openBrowser()
  onTestFinished(() => browser.close())
  const { page, complaints } = await openPage(browser, new URL('#/traces', shop.url).href)
  page.setDefaultTimeout(100_000)
  const search = page.getByLabel('Search traces')
  await search.fill('no-such-order')
  await search.press('Enter')
  await page.getByText('No such trace').waitFor()
  await search.fill(`${orderId} letters`)
  await search.press('Enter')
  await page.getByRole('link', { name: traceId.slice(0, 8) }).click()
  await page.getByText('in 5 processes').waitFor()
  await page.getByRole('button', { name: 'process letters' }).first().click()
  await page.getByText(`messaging.message.id: ${orderId}`).waitFor()
  expect(complaints).toEqual([])
})

engineSuiteWith(describe)('zipkin', 'Zipkin', () => {
  it('TR-1, TR-4: has the order as one tree over all services, sent at the latest when they stop', async () => {
    const zipkin = await zipkinServer()
    onTestFinished(() => zipkin.stop())
    const shop = await tracedShop({ HOLDFAST_SHOP_ZIPKIN: zipkin.url })
    await shop.untilEnded(await place(shop))
    const { rows } = await recorded(shop)
    await close()
    const spans = await until('all spans', async () => {
      const response = await fetch(`${zipkin.url}/api/v2/trace/${traceId}`)
      const found = (response.ok ? await response.json() : []) as { readonly id: string }[]
      const same = rows.map(({ id }) => found.find((span) => span.id === id))
      return same.includes(undefined) ? undefined : same
    })
    expect(new Set(rows.map(({ instance }) => instance)).size).toBe(5)
    expect(spans).toMatchObject(
      rows.map(({ name, parentId, instance }) => ({
        name: name.toLowerCase(),
        parentId,
        localEndpoint: { serviceName: instance.replace('-1', '') },
      })),
    )
  }, 400_000)
})
